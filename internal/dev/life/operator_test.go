package life

import (
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/cli/servecmd"
)

// The operator knows only what the messages say, and its own flags: the bucket, the data directory, the backups and
// the journal buckets.
// Nothing in this file may look at the damage.

const (
	stepsMax   = 24
	repeatsMax = 3 // of the same step
	repaired   = "repaired by an operator"
)

// probe is something that must succeed on a healthy cluster.
type probe struct {
	name string
	run  func() result
}

func (l *life) probes() []probe {
	all := []probe{
		{"verify", func() result { return l.command("verify") }},
		{"verify --bucket", func() result { return l.run("verify", "--bucket", l.bucket) }},
		{"gc run", l.collect},
	}
	if l.features[backups] {
		all = append(all, probe{"backup", func() result {
			if r := l.backUp(); r.err() != nil {
				return r
			}
			return l.run("verify", "--bucket", l.backupTarget())
		}})
	}
	return all
}

// repair follows the advice of errors, until the node runs and all probes succeed in a row.
func (l *life) repair() {
	l.doing = "the repair"
	probes := append(l.probes(), probe{"read", l.readAll})
	l.rnd.Shuffle(len(probes), func(i, j int) { probes[i], probes[j] = probes[j], probes[i] }) // any error may be the first
	for passed := 0; passed < len(probes); {
		if !l.running() {
			if err := l.start(); err != nil {
				l.follow(failure("start", servecmd.OpenAdvice(err)))
			}
			passed = 0
			continue
		}
		if r := probes[passed].run(); r.err() != nil {
			l.follow(r)
			passed = 0
			continue
		}
		passed++
	}
}

// failure is what the command line would say of an error.
func failure(command string, err error) result {
	code, try := exit.Classify(err)
	return result{Failure: exit.Failure{Command: command, ExitCode: code, Why: err.Error(), Try: try}}
}

// readAll reads every log. Lost entries are no error for the operator, because they stay lost after a repair.
func (l *life) readAll() result {
	for info, err := range l.server.Client().Logs(l.ctx(), "") {
		if err != nil {
			return failure("log list", err)
		}
		if _, err := l.read(info.Name); err != nil && !errors.Is(err, wpd.ErrErased) {
			l.logf("read %s: %v", info.Name, err)
			return failure("read", err)
		}
	}
	return result{}
}

// take counts a step, and ends a repair that does not end.
func (l *life) take(step string, details ...string) {
	l.note(repaired)
	l.note("repair: " + step)
	full := strings.Join(append([]string{step}, details...), " ")
	l.logf("OPERATOR: %s", full)
	l.steps[full]++
	total := 0
	for _, n := range l.steps {
		total += n
	}
	onlyLooks := step == "verify" // it comes before many other steps
	if total > stepsMax || l.steps[full] > repeatsMax && !onlyLooks {
		l.fatalf("the advice leads in a circle: "+step, "%s", full)
	}
}

// verification is the part of the report of wpd verify that the operator and the check read.
type verification struct {
	Problems, Notes []finding
	Backups         []searchedBackup
	Next            *struct {
		Repair string
		Text   string
		Args   []string
		Copies []struct{ From, To struct{ Bucket, Key string } }
	}
}

type finding struct {
	Kind     string
	Object   string
	Log      wpd.LogID
	From, To wpd.LSN
}

type searchedBackup struct {
	URL      string
	Searched bool
}

func parseVerification(r result) (v verification) {
	if json.Unmarshal([]byte(r.stdout), &v) != nil { // another command's output, or none
		return verification{}
	}
	return v
}

// follow takes the step that a failed command advises.
func (l *life) follow(r result) {
	v := parseVerification(r)
	switch next := v.Next; {
	case next == nil:
		l.followText(r, v)
	case len(next.Copies) > 0:
		for _, c := range next.Copies {
			l.copyObject(filepath.Join(l.dirOf(c.From.Bucket), c.From.Key), filepath.Join(l.dirOf(c.To.Bucket), c.To.Key))
		}
	case next.Repair == "accept" && !l.searchedAll(v): // it says to search any other backup first
		args := []string{"verify"}
		for _, dir := range l.searchableBackups() {
			args = append(args, "--backup", connect.FileURL(dir))
		}
		l.execute(args...)
	case len(next.Args) > 0:
		l.execute(next.Args...)
	default:
		l.fatalf("verify names no step", "%s", next.Text)
	}
}

func (l *life) existingBackups() []string {
	return slices.DeleteFunc(slices.Clone(l.backups), func(dir string) bool {
		names, err := os.ReadDir(dir)
		return err != nil || len(names) == 0
	})
}

func (l *life) searchableBackups() []string {
	return slices.DeleteFunc(l.existingBackups(), func(dir string) bool { return slices.Contains(l.foreign, dir) })
}

func (l *life) searchedAll(v verification) bool {
	return !slices.ContainsFunc(l.searchableBackups(), func(dir string) bool {
		return !slices.Contains(v.Backups, searchedBackup{connect.FileURL(dir), true})
	})
}

// dirOf returns the directory of a bucket that a message names.
func (l *life) dirOf(url string) string {
	for _, dir := range append([]string{l.bucket}, l.backups...) {
		if url == connect.FileURL(dir) || url == dir {
			return dir
		}
	}
	l.fatalf("the advice names an unknown bucket", "%q", url)
	return ""
}

func (l *life) copyObject(from, to string) {
	l.take("copy", from, to)
	data, err := os.ReadFile(from)
	if err != nil {
		l.fatalf("the object to copy cannot be read", "%v", err)
	}
	l.must(replaceFile(to, data))
}

var (
	keyInText     = regexp.MustCompile(`cluster\.json|\b(chains|index|packs|checkpoints|checkpoint-parts|metadata|nodes|incarnations)/[\w/-]+`)
	putBackInText = regexp.MustCompile(`(?i)\bput [^;]*back|\brestore (it|the objects?)\b`)
	commandInText = regexp.MustCompile(`wpd (verify( --bucket (URL|COPY))?|cluster recover|cluster accept-loss \d+|cluster upgrade|gc run|gc resume|key status)|--recheck`)
	foreignInText = regexp.MustCompile(`search the backup (\S+): invalid: the backup is not of this bucket`)
	trimInText    = regexp.MustCompile(`trim their entries`)
)

// followText follows advice that is only text. Of several steps it takes the first that it can.
func (l *life) followText(r result, v verification) {
	l.logf("%s says: %s; try: %s", r.Command, r.Why, r.Try)
	if strings.Contains(r.Why+r.Try, "back up into an empty") {
		l.take("new backup target", l.backupTarget())
		l.newBackupTarget()
		return
	}
	if strings.Contains(r.Command, "recover") && strings.Contains(r.Why+r.Try, "--accept-journal-loss") {
		l.execute("cluster", "recover", "--accept-journal-loss")
		return
	}
	if m := foreignInText.FindStringSubmatch(r.Why); m != nil { // the final check still counts the copies in it
		l.take("verify without a backup", m[1])
		l.foreign = append(l.foreign, l.dirOf(m[1]))
		return
	}
	if strings.Contains(r.Try, "delete the damaged object") {
		key := keyInText.FindString(r.Why)
		l.take("delete", key)
		l.must(os.Remove(filepath.Join(l.bucket, key)))
	}
	keys := keyInText.FindAllString(r.Why, -1)
	for _, p := range v.Problems {
		keys = append(keys, p.Object)
	}
	if putBackInText.MatchString(r.Try) && l.putBackFromBackup(keys) {
		return
	}
	if trimInText.MatchString(r.Try) {
		l.fatalf("the advice is to trim entries: "+r.Command, "%s; try: %s", r.Why, r.Try)
	}
	commands := commandInText.FindAllString(r.Try+" "+r.Why, -1)
	if strings.Contains(r.Try, "wpd status names the chains") && l.running() {
		commands = append(commands, commandInText.FindAllString(l.command("status").stdout, -1)...)
	}
	for _, command := range commands {
		if l.executeText(strings.TrimPrefix(command, "wpd ")) {
			return
		}
	}
	switch {
	case len(commands) > 0:
		l.take("try again after verify has found nothing", r.Command)
		l.pause(settleTime)
	case strings.Contains(r.Try, "try again") || strings.Contains(r.Try, "run it again"):
		l.take("try again", r.Command)
		l.pause(settleTime)
	default:
		l.fatalf("advice that cannot be followed: "+r.Command, "%s; try: %s", r.Why, r.Try)
	}
}

// executeText is execute for a command as a message names it.
func (l *life) executeText(command string) bool {
	switch command {
	case "--recheck":
		return l.execute("backup", "--to", l.backupTarget(), "--recheck")
	case "verify --bucket COPY":
		return l.execute("verify", "--bucket", l.backupTarget())
	case "verify --bucket URL":
		return l.execute("verify", "--bucket", l.bucket)
	case "gc run":
		return l.execute("gc", "run", "--keep-trash")
	case "key status":
		l.deleteErasedLogs()
		return true
	}
	return l.execute(strings.Fields(command)...)
}

// putBackFromBackup copies those objects from the newest backup that has them, each at most once.
func (l *life) putBackFromBackup(keys []string) (copied bool) {
	for _, key := range keys {
		for _, dir := range slices.Backward(l.backups) {
			if info, err := os.Stat(filepath.Join(dir, key)); err == nil && !info.IsDir() && !l.putBack[key] {
				l.putBack[key] = true
				l.copyObject(filepath.Join(dir, key), filepath.Join(l.bucket, key))
				copied = true
			}
		}
	}
	return copied
}

// deleteErasedLogs deletes the logs whose key is erased, which a recovery has brought back.
func (l *life) deleteErasedLogs() {
	l.take("delete erased logs")
	for _, t := range l.erased {
		l.command("topic", "delete", t.name, "--yes")
	}
}

// execute runs an advised command with the operator's own flags, and follows its advice in turn. It reports false
// if the command was a verification that found nothing.
func (l *life) execute(args ...string) bool {
	words := slices.IndexFunc(append(slices.Clone(args), "-"), func(arg string) bool { return arg[0] < 'a' || arg[0] > 'z' })
	name := strings.Join(args[:words], " ")
	l.take(name, args[words:]...)
	var r result
	switch {
	case name == "cluster recover":
		r = l.recover(args)
	case name == "verify" && slices.Contains(args, "--bucket"):
		r = l.run(args...)
	case name == "verify" && !l.running():
		r = l.run(append(args, "--bucket", l.bucket)...)
	case !l.running():
		err := l.start()
		if err == nil {
			return true // the next probe says whether the step is still needed
		}
		if name != "gc run" {
			l.fatalf("the advised command needs a node, and none starts: "+name, "%v", err)
		}
		return l.execute("cluster", "recover") // as that advice goes on
	case name == "gc run":
		r = l.command(append(args, "--wait")...)
	case name == "cluster accept-loss":
		r = l.command(append(args, "--yes")...)
	default:
		r = l.command(args...)
	}
	if r.err() != nil {
		l.follow(r)
	}
	return r.err() != nil || name != "verify"
}

func (l *life) recover(args []string) result {
	if slices.Contains(args, "--from") {
		l.note("repair: cluster recover --from")
	}
	_ = l.stop() // the recovery says what is wrong
	r := l.run(l.recoverArgs(args...)...)
	var report struct{ Done bool }
	if json.Unmarshal([]byte(r.stdout), &report) != nil || !report.Done {
		return r
	}
	l.recovered = true
	return result{} // a complete recovery that names losses says to start the node, and to verify
}

// recoverArgs adds the operator's own flags to those of a recovery.
func (l *life) recoverArgs(args ...string) []string {
	args = append(args, "--bucket", l.config.Bucket, "--yes")
	args = append(args, l.memberFlags()...)
	if l.config.Stateless {
		return append(args, "--stateless")
	}
	return append(args, "--data-dir", l.config.DataDir)
}

// reading is what a read of a whole log returned.
type reading struct {
	first   wpd.LSN
	entries map[wpd.LSN]string
	lost    [][2]wpd.LSN
}

// hasLost reports whether the read has named an LSN as lost.
func (r reading) hasLost(lsn wpd.LSN) bool {
	return slices.ContainsFunc(r.lost, func(lost [2]wpd.LSN) bool { return lost[0] <= lsn && lsn < lost[1] })
}

// read reads a log from its start, and past lost entries.
func (l *life) read(name string) (reading, error) {
	r := reading{entries: map[wpd.LSN]string{}}
	h, err := l.server.Client().Log(l.ctx(), fsm.PartitionName(fsm.SplitPartition(name))) // the topic may have grown
	if err != nil {
		return r, err
	}
	info, err := h.Info(l.ctx())
	if err != nil {
		return r, err
	}
	r.first = info.First
	for e, err := range h.Read(l.ctx(), wpd.Earliest, wpd.Linearizable()) {
		switch loss, isLoss := errors.AsType[*wpd.DataLossError](err); {
		case isLoss && len(r.lost) < 1000:
			r.lost = append(r.lost, [2]wpd.LSN{loss.From, loss.To})
		case errs.Has[*wpd.TrimmedError](err) && len(r.entries) > 0: // retention has overtaken the read
			return l.read(name)
		case err != nil:
			return r, err
		default:
			r.entries[e.LSN] = dataOf(e)
		}
	}
	return r, nil
}

// dataOf returns an entry's data as the model has it.
func dataOf(e wpd.Entry) string {
	if e.IsTombstone() {
		key, _ := e.Key()
		return tombstoneOf(string(key))
	}
	return string(e.Data)
}
