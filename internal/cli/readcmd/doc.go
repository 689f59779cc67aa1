// Package readcmd defines wpd read, wpd tail, wpd topic read and wpd topic tail: their flags, help
// and checks. It finds the log or topic, and leaves the read itself to package readcmd.
package readcmd
