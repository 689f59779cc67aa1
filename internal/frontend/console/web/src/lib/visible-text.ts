import { options } from "preact";
import { visible } from "./bytes";

function spelled(value: unknown): unknown {
  return typeof value === "string" ? visible(value) : Array.isArray(value) ? value.map(spelled) : value;
}

/**
 * Passes all text and tooltips through visible, so that no view can forget it: clients choose the
 * names of groups, members and producers, and errors repeat them. The values of fields stay as they are.
 */
export function spellOutControls(): void {
  const previous = options.vnode?.bind(options);
  options.vnode = (vnode) => {
    const props: unknown = vnode.props;
    if (typeof props === "object" && props !== null) {
      if ("children" in props) props.children = spelled(props.children);
      if ("title" in props) props.title = spelled(props.title);
    }
    previous?.(vnode);
  };
}
