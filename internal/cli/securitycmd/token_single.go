package securitycmd

import (
	"slices"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/wpd-io/wpd/internal/cli/exit"
)

// recordedValue is a flag that keeps each different text that it was given. Package pflag keeps only the last.
type recordedValue struct {
	pflag.Value
	given []string
}

func (v *recordedValue) Set(s string) error {
	if !slices.Contains(v.given, s) {
		v.given = append(v.given, s)
	}
	return v.Value.Set(s)
}

// refuseRepeats makes cmd refuse two values for any of its present flags that is neither a list nor a switch.
func refuseRepeats(cmd *cobra.Command) {
	values := make(map[string]*recordedValue)
	cmd.Flags().VisitAll(func(flag *pflag.Flag) {
		if _, isList := flag.Value.(pflag.SliceValue); !isList && flag.NoOptDefVal == "" {
			values[flag.Name] = &recordedValue{Value: flag.Value}
			flag.Value = values[flag.Name]
		}
	})
	cmd.PreRunE = func(cmd *cobra.Command, _ []string) error {
		for name, v := range values {
			if len(v.given) > 1 {
				return exit.Usagef(cmd, "--%s is given as %.100q and as %.100q; a token has only one, so give it once", name, v.given[0], v.given[1])
			}
		}
		return nil
	}
}
