import { useEffect, useRef, useState } from "preact/hooks";
import { Icon } from "./icon";

const scrollsFrom = 120; // characters, on the narrowest screen

/** The CLI command that does what the view does, with a button to copy it. */
export function Command({ text }: { text: string }) {
  const code = useRef<HTMLElement>(null);
  const [result, setResult] = useState("");
  useEffect(() => {
    const timer = setTimeout(() => setResult(""), 2500);
    return () => clearTimeout(timer);
  }, [result]);

  async function copy() {
    try {
      await navigator.clipboard.writeText(text);
      setResult("Copied");
    } catch {
      // Browsers have no clipboard API on plain HTTP, except on the loopback.
      if (code.current) getSelection()?.selectAllChildren(code.current);
      setResult("Selected: press Ctrl+C");
    }
  }

  return (
    <div class="command">
      <code ref={code} tabIndex={text.length > scrollsFrom ? 0 : undefined}>
        {text}
      </code>
      <span aria-live="polite">{result}</span>
      <button type="button" class="quiet square" aria-label="Copy command" title="Copy command" onClick={() => void copy()}>
        <Icon name={result === "Copied" ? "check" : "copy"} />
      </button>
    </div>
  );
}
