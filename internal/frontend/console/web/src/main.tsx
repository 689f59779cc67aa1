import { render } from "preact";
import { App } from "./app";
import { spellOutControls } from "./lib/visible-text";
import "./styles/index.css";

spellOutControls();
const root = document.getElementById("app");
if (root) render(<App />, root);
