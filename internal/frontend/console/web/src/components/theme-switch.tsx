import { useLayoutEffect, useState } from "preact/hooks";
import { Icon } from "./icon";

const key = "wpd-theme";
const system = matchMedia("(prefers-color-scheme: dark)");
const systemTheme = () => (system.matches ? "dark" : "light");
const currentTheme = () => localStorage.getItem(key) ?? systemTheme();

/** The theme follows the system's, unless the user has chosen the other one. */
export function ThemeSwitch() {
  const [theme, setTheme] = useState(currentTheme);
  useLayoutEffect(() => {
    const update = () => setTheme(currentTheme());
    system.addEventListener("change", update);
    return () => system.removeEventListener("change", update);
  }, []);
  useLayoutEffect(() => {
    document.documentElement.dataset.theme = theme;
    dispatchEvent(new Event("themechange"));
  }, [theme]);

  const other = theme === "dark" ? "light" : "dark";
  function toggle() {
    if (other === systemTheme()) localStorage.removeItem(key);
    else localStorage.setItem(key, other);
    setTheme(other);
  }
  return (
    <button
      type="button"
      class="quiet square"
      aria-label={`Use the ${other} theme`}
      title={`Use the ${other} theme`}
      onClick={toggle}
    >
      <Icon name={other === "dark" ? "moon" : "sun"} />
    </button>
  );
}
