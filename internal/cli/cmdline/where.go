package cmdline

import (
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd/wal/filter"
)

// CheckWhere refuses a --where that is given and empty.
func CheckWhere(cmd *cobra.Command, where string) error {
	if cmd.Flags().Changed("where") && where == "" {
		return errors.New("--where is empty; want an expression, such as 'json.status >= 500'")
	}
	return nil
}

// CompileWhere compiles the value of --where. Its error quotes the place that is wrong.
func CompileWhere(where string) (*filter.Filter, error) {
	f, err := filter.Compile(where)
	if wrong, ok := errors.AsType[*filter.Error](err); ok {
		return nil, fmt.Errorf("--where, line %d, column %d%s: %s", wrong.Line, wrong.Column, quoteFrom(where, wrong), wrong.Reason)
	}
	return f, err
}

// quoteFrom quotes the expression from an error's position on.
func quoteFrom(expression string, at *filter.Error) string {
	lines := strings.Split(expression, "\n")
	line := []rune(lines[min(at.Line, len(lines))-1])
	if at.Column > len(line) {
		return ""
	}
	return fmt.Sprintf(", at %.20q", string(line[at.Column-1:]))
}
