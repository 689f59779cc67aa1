import { createContext } from "preact";
import { useContext } from "preact/hooks";
import type { Identity } from "./api/identity";
import { command } from "./lib/shell";

export const Session = createContext<Identity | undefined>(undefined);

/** Who is signed in. The node checks every call; the console only hides what it would deny. */
export function useIdentity(): Identity {
  const identity = useContext(Session);
  if (!identity) throw new Error("useIdentity is called outside a Session");
  return identity;
}

/** Returns a function that writes CLI commands. They name this node, because the shell's default may be another cluster. */
export function useCli(): typeof command {
  const { addr, tls } = useIdentity();
  return (verb, args, flags) => command(verb, args, { ...flags, addr, tls });
}
