package cli

import "github.com/spf13/cobra"

// addCompletionCommand adds cobra's own, with examples. It prints to what is
// root's output at this time.
func addCompletionCommand(root *cobra.Command) {
	root.InitDefaultCompletionCmd()
	each(root, func(cmd *cobra.Command) {
		parent := cmd.Parent()
		switch {
		case cmd.Name() == "completion" && parent == root:
			cmd.Example = "  wpd completion bash > /etc/bash_completion.d/wpd"
		case parent != nil && parent.Name() == "completion":
			cmd.Example = "  wpd completion " + cmd.Name()
		}
	})
}
