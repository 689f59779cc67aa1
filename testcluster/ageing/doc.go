// Package ageing has only tests: a cluster lives through years on fake time, and its costs are measured as it grows old.
package ageing
