// Package corrupt damages everything that wpd stores, one byte or one truncation at a
// time, and compares what is read afterwards with the original. Damage must be detected or
// harmless. It must never yield different content, a panic or unbounded memory use. The
// package has only tests: see TestMutants. TestNode tampers with a node's requests to the store instead.
package corrupt
