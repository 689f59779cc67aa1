package exit

import "github.com/spf13/cobra"

// TryPartition is the advice for a topic's name in place of a log's. The report adds the command's counterpart for topics.
const TryPartition = "name one of its partitions"

// TopicCommand returns the command that does for a topic what cmd does for a log, such as "wpd topic append"; "" if there is none.
func TopicCommand(cmd *cobra.Command) string {
	parent := cmd.Parent()
	if parent == nil || parent.HasParent() && parent.Name() != "log" {
		return ""
	}
	found, rest, err := cmd.Root().Find([]string{"topic", cmd.Name()})
	if err != nil || len(rest) > 0 {
		return ""
	}
	return found.CommandPath()
}
