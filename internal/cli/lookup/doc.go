// Package lookup finds the log or topic that an argument of a command names, and offers such names to a shell's
// completion. It looks at a node, or in the bucket alone. If there is none, or the name is ambiguous, it says what to try.
package lookup
