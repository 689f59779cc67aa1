package verifycmd

import (
	"fmt"
	"io"
	"net/url"
	"os"
	"path"
	"path/filepath"
	"time"

	"github.com/wpd-io/wpd/blobstore/bucketurl"
	"github.com/wpd-io/wpd/blobstore/storecall"
	"github.com/wpd-io/wpd/internal/cli/output"
	"github.com/wpd-io/wpd/wal/offline"
)

// printCopies says where lost entries are intact, and which backups were searched.
func printCopies(w io.Writer, ink output.Ink, r *offline.Report) {
	for _, x := range r.Intact {
		what := fmt.Sprintf("[%d, %d)", x.From, x.To)
		if x.From == 0 {
			what = "entries of its cleaned part"
		}
		where := x.In.Key
		if x.Objects > 1 {
			where += fmt.Sprintf(" and %d more", x.Objects-1)
		}
		switch {
		case x.In.Bucket != r.Bucket:
			where += " of the backup " + x.In.Bucket
		case r.Next != nil && r.Next.Repair == offline.RepairRecheck:
			where += ", where a restore finds them"
		}
		fmt.Fprintf(w, "%s     log %s@%d %s: in %s\n", ink.Green("intact"), x.Name, x.Log, what, where)
	}
	printBackups(w, r.Backups)
}

func printBackups(w io.Writer, backups []offline.Backup) {
	for _, b := range backups {
		age := ""
		if !b.Time.IsZero() {
			age = ", " + output.DurationInWords(max(time.Since(b.Time), time.Second).Round(time.Second)) + " old"
		}
		state := "not searched"
		switch {
		case b.Searched:
			state = "searched"
		case b.Error != "":
			state += ": " + b.Error
		}
		fmt.Fprintf(w, "backup     %s%s: %s\n", b.URL, age, state)
	}
}

// printNext prints the next step, with commands that can be pasted into a shell.
func printNext(w io.Writer, ink output.Ink, step *offline.Step) {
	fmt.Fprintf(w, "\n%s  %s\n", ink.Dim("next   "), step.Text)
	for _, l := range step.EarlierVersions {
		fmt.Fprintf(w, "  # first look for an earlier version of %s\n", objectURL(l))
	}
	printCommands(w, step.Before)
	if len(step.Args) > 0 {
		fmt.Fprintf(w, "  %s\n", command(step))
	}
	files := false
	for _, c := range step.Copies {
		from, to := bucketurl.Dir(c.From.Bucket), bucketurl.Dir(c.To.Bucket)
		if from == "" || to == "" {
			fmt.Fprintf(w, "  from %s to %s\n", objectURL(c.From), objectURL(c.To))
			continue
		}
		if !files {
			fmt.Fprintln(w, "  # on the bucket's machine, as the user that owns its files")
		}
		files = true
		fmt.Fprintf(w, "  %s\n", copyCommand(filepath.Join(from, c.From.Key), filepath.Join(to, c.To.Key)))
	}
	if files {
		fmt.Fprintln(w, "  sync")
	}
}

func printCommands(w io.Writer, commands [][]string) {
	for _, args := range commands {
		fmt.Fprintf(w, "  wpd %s\n", output.ShellWords(args...))
	}
}

func command(step *offline.Step) string { return "wpd " + output.ShellWords(step.Args...) }

// copyCommand needs no temporary file: until the copy is whole, readers find the object damaged, as before.
func copyCommand(from, to string) string {
	cp := output.ShellWords("cp", "-f", from, to)
	if _, err := os.Stat(filepath.Dir(to)); err != nil {
		return output.ShellWords("mkdir", "-p", filepath.Dir(to)) + " && " + cp
	}
	return cp
}

// objectURL returns the URL of an object as a cloud's tools take it, without the options of the bucket's URL.
func objectURL(l offline.Location) string {
	if dir := bucketurl.Dir(l.Bucket); dir != "" {
		return filepath.Join(dir, l.Key)
	}
	u, err := url.Parse(l.Bucket)
	if err != nil || l.Bucket == "" {
		return l.Key
	}
	return u.Scheme + "://" + path.Join(u.Host, u.Path, u.Query().Get("prefix"), l.Key)
}

// advice is the next step in one line, for the command's error.
func advice(r *offline.Report) string {
	if len(r.Next.EarlierVersions) > 0 {
		return "first " + storecall.VersionsAdvice + "; if there are none: " + stepAdvice(r)
	}
	return stepAdvice(r)
}

func stepAdvice(r *offline.Report) string {
	switch step := r.Next; {
	case len(step.Before) > 0:
		return "first save what a backup still has, as the report says: wpd " + output.ShellWords(step.Before[0]...) + "; only then " + command(step)
	case step.Repair == offline.RepairCopy:
		return "copy " + output.Plural(len(step.Copies), "object") + " as the report says, and verify again"
	case step.Repair == offline.RepairRecheck:
		return command(step) + ", with the cluster's --addr or --bucket; if the cluster was recovered since, back up to a new target; if it is gone, wpd cluster recover --from COPY --bucket NEW"
	case step.Repair == offline.RepairRecover:
		return "stop all nodes, and run " + command(step) + " with the cluster's --bucket, and its --data-dir or --stateless; add its --journal-buckets, if it has any"
	case len(step.Args) > 0 && step.Args[0] == "verify":
		return command(step) + "; if a backup is gone for good, wpd backup forget removes it from the list"
	case len(step.Args) > 0 && !r.Live:
		return command(step) + ", with a running node's --addr in place of --bucket"
	case len(step.Args) > 0:
		return command(step)
	}
	return r.Next.Text
}
