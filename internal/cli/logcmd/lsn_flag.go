package logcmd

import (
	"errors"
	"strconv"

	"github.com/wpd-io/wpd"
)

// lsnFlag is a flag's LSN. It is always decimal, so 010 is ten. 0 means that it was not given.
type lsnFlag wpd.LSN

// Set implements pflag.Value.
func (f *lsnFlag) Set(s string) error {
	n, err := strconv.ParseUint(s, 10, 64)
	if err != nil || n == 0 {
		return errors.New("want a decimal LSN; the first is 1")
	}
	*f = lsnFlag(n)
	return nil
}

// String implements pflag.Value.
func (f *lsnFlag) String() string { return strconv.FormatUint(uint64(*f), 10) }

// Type implements pflag.Value.
func (f *lsnFlag) Type() string { return "LSN" }
