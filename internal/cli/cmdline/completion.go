package cmdline

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// valuesAnnotation has the values that complete a flag.
const valuesAnnotation = "wpd-values"

// CompleteValues completes a flag by its values, and lets it take them in either case.
func CompleteValues(cmd *cobra.Command, flag string, values ...string) {
	f := cmd.Flag(flag)
	if f == nil {
		return
	}
	f.Value = rewritten{f.Value, func(s string) (string, error) { return Word(values, s), nil }}
	if f.Annotations == nil {
		f.Annotations = make(map[string][]string)
	}
	f.Annotations[valuesAnnotation] = values
}

// asksForCompletion reports whether a shell may have sent the command line to have a word completed.
func asksForCompletion(args []string) bool {
	return slices.Contains(args, cobra.ShellCompRequestCmd) || slices.Contains(args, cobra.ShellCompNoDescRequestCmd)
}

// registerValues gives cobra the values of the flags of cmd and its subcommands. Cobra keeps each such flag for ever,
// with all that it points to. A process that runs many command lines would grow, so this is done only for a completion.
func registerValues(cmd *cobra.Command) {
	cmd.LocalFlags().VisitAll(func(f *pflag.Flag) {
		if values := f.Annotations[valuesAnnotation]; values != nil {
			_ = cmd.RegisterFlagCompletionFunc(f.Name, completeFrom(values)) // it fails only if the flag has one already
		}
	})
	for _, sub := range cmd.Commands() {
		registerValues(sub)
	}
}

func completeFrom(values []string) cobra.CompletionFunc {
	return func(_ *cobra.Command, _ []string, prefix string) ([]string, cobra.ShellCompDirective) {
		var fit []string
		for _, v := range values {
			if strings.HasPrefix(v, prefix) {
				fit = append(fit, v)
			}
		}
		return fit, cobra.ShellCompDirectiveNoFileComp
	}
}
