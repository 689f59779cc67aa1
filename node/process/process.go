// Package process tells what this process takes of the machine. What the system
// does not tell is 0.
// This package is not for applications, and stays importable only for compatibility.
package process
