// Package notice words the notes and warnings that several commands give, such as that an open
// transaction holds back a read.
package notice
