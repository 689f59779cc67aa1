import { useRef } from "preact/hooks";
import { Notice } from "../components/states";

/** Returns a notice once a page's name stands for another id than it did at first. */
export function useReplacedNotice(noun: string, id?: string) {
  const first = useRef(id);
  first.current ??= id;
  if (id === first.current) return null;
  return (
    <Notice tone="warn">
      The {noun} that you opened was deleted. This is a new {noun} with the same name.
    </Notice>
  );
}
