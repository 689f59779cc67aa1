// MERGED Package child runs the wpd executable again as a child process. The parent
// keeps the child's standard input open, so the child can stop when the parent
// is gone.

package cmdline
