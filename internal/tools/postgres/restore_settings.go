package postgres

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

const (
	mainConf = "postgresql.conf"
	autoConf = "postgresql.auto.conf" // PostgreSQL reads it last, and the last line for a setting counts
	// includeDepthMax is PostgreSQL's limit.
	includeDepthMax = 10
)

type setting struct{ name, value string }

var (
	settingLine = regexp.MustCompile(`^\s*([A-Za-z_][\w.$]*)\s*=?\s*(?:'((?:[^'\\]|\\.|'')*)'|([^\s#']+))`)
	quote       = strings.NewReplacer(`\`, `\\`, `'`, `''`, "\n", `\n`, "\r", `\r`)
	unquote     = strings.NewReplacer(`\\`, `\`, `''`, `'`, `\'`, `'`, `\n`, "\n", `\r`, "\r")
)

func (s setting) String() string { return fmt.Sprintf("%s = '%s'\n", s.name, quote.Replace(s.value)) }

// parseSetting reads a line of a configuration file. The name is empty if the line sets nothing.
func parseSetting(line string) setting {
	m := settingLine.FindStringSubmatch(line)
	if m == nil {
		return setting{}
	}
	return setting{strings.ToLower(m[1]), unquote.Replace(m[2]) + m[3]}
}

// inherited has the settings of an earlier recovery or standby that a backup can carry, with the values that turn
// them off. They would end this recovery early, delay it, or reach the original's primary and archive.
var inherited = map[string]string{
	"recovery_target": "", "recovery_target_name": "", "recovery_target_xid": "", "recovery_target_time": "", "recovery_target_lsn": "",
	"recovery_target_inclusive": "on", "recovery_min_apply_delay": "0", "primary_conninfo": "", "primary_slot_name": "", "archive_cleanup_command": "",
}

// alwaysSet has the settings that each restore writes for its own recovery.
var alwaysSet = []string{"restore_command", "recovery_end_command", "recovery_target_action", "recovery_target_timeline"}

// readSettings adds the settings of a file, and of those that it includes, to values.
// It skips missing files: if PostgreSQL needs one, it says so.
func readSettings(path string, values map[string]string, depth int) error {
	text, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) || depth > includeDepthMax {
		return nil
	}
	for line := range strings.Lines(string(text)) {
		s := parseSetting(line)
		included := s.value
		if !filepath.IsAbs(included) {
			included = filepath.Join(filepath.Dir(path), included)
		}
		switch s.name {
		case "":
		case "include", "include_if_exists":
			err = errors.Join(err, readSettings(included, values, depth+1))
		case "include_dir":
			files, errList := os.ReadDir(included)
			if !errors.Is(errList, fs.ErrNotExist) {
				err = errors.Join(err, errList)
			}
			for _, file := range files {
				if name := file.Name(); strings.HasSuffix(name, ".conf") && name[0] != '.' && !file.IsDir() {
					err = errors.Join(err, readSettings(filepath.Join(included, name), values, depth+1))
				}
			}
		default:
			values[s.name] = s.value
		}
	}
	return err
}

// configuration is what a server in a restored directory would start with.
type configuration struct {
	d          *directory
	main, auto map[string]string
	debian     bool     // main is that of a cluster of pg_createcluster, not the backup's
	start      []string // the command that starts the server
}

func (c *configuration) get(name string) string {
	if value, ok := c.auto[name]; ok {
		return value
	}
	return c.main[name]
}

// adoptConfiguration reads the configuration of an unpacked directory, and makes sure that it has one of its own.
func adoptConfiguration(d *directory, logger *slog.Logger) (*configuration, error) {
	dir := d.data.Name()
	c := &configuration{d: d, main: map[string]string{}, auto: map[string]string{}}
	text, err := d.data.ReadFile("PG_VERSION")
	if err = errors.Join(err, readSettings(filepath.Join(dir, autoConf), c.auto, 0)); err != nil {
		return nil, err
	}
	version := strings.TrimSpace(string(text))
	if c.debian, err = c.findDebianCluster(version); c.debian || err != nil {
		return c, err
	}
	c.start = []string{"pg_ctl", "-D", dir, "start"}
	if _, err := exec.LookPath("pg_ctl"); err != nil { // as on Debian
		if program, err := exec.LookPath("/usr/lib/postgresql/" + version + "/bin/pg_ctl"); err == nil {
			c.start[0] = program
		}
	}
	old, err := d.data.ReadFile(mainConf)
	if errors.Is(err, fs.ErrNotExist) {
		logger.Warn("the original kept its configuration outside its data directory; this server gets default settings, and only local users may log in")
		// A copy of the original's file would name the original's data directory. The command line overrides that.
		c.start = slices.Insert(c.start, 3, "-o", "-c data_directory='"+strings.ReplaceAll(dir, "'", `'\''`)+"'")
		return c, writeDefaultConfiguration(d.data)
	}
	if err = errors.Join(err, readSettings(filepath.Join(dir, mainConf), c.main, 0)); err != nil || c.main["data_directory"] == "" {
		return c, err
	}
	// PostgreSQL reads this setting before it knows where postgresql.auto.conf is.
	logger.Warn("postgresql.conf names the original's data directory; a line at its end now names the restored one", "original", c.main["data_directory"])
	return c, d.data.WriteFile(mainConf, fmt.Appendf(old, "\n# Added by wpd pg restore.\n%v", setting{"data_directory", dir}), 0o600)
}

// findDebianCluster looks for a cluster of pg_createcluster that has the directory as its data directory.
func (c *configuration) findDebianCluster(version string) (bool, error) {
	clusters, err := filepath.Glob(filepath.Join(cmp.Or(os.Getenv("PG_CLUSTER_CONF_ROOT"), "/etc/postgresql"), "*", "*", mainConf))
	for _, path := range clusters {
		values := map[string]string{}
		errRead := readSettings(path, values, 0) // it matters only for this directory's cluster
		if values["data_directory"] == "" || !sameDirectory(values["data_directory"], c.d.data.Name()) {
			continue
		}
		name, has := filepath.Base(filepath.Dir(path)), filepath.Base(filepath.Dir(filepath.Dir(path)))
		if has != version {
			return false, refuse(ErrConflict, "make the cluster with pg_createcluster "+version, "the directory belongs to cluster %s of PostgreSQL %s, and the backup is of PostgreSQL %s", name, has, version)
		}
		c.main, c.start = values, []string{"pg_ctlcluster", version, name, "start"}
		return true, errRead
	}
	return false, err
}

func writeDefaultConfiguration(root *os.Root) (err error) {
	for name, text := range map[string]string{mainConf: "", "pg_ident.conf": "", "pg_hba.conf": "local all all peer\nlocal replication all peer\n"} {
		if _, missing := root.Stat(name); missing != nil {
			err = errors.Join(err, root.WriteFile(name, []byte("# Written by wpd pg restore, because the backup lacks this file.\n"+text), 0o600))
		}
	}
	return err
}

// write adds the settings of the recovery and of the server's role to postgresql.auto.conf, and the signal file.
// It overrides only what the configuration has now, so a target that the administrator adds later applies.
func (c *configuration) write(cfg RestoreConfig, plan *Restored, role []setting) error {
	var all []setting
	for _, name := range slices.Sorted(maps.Keys(inherited)) {
		off := inherited[name]
		if value := c.get(name); value != "" && value != off {
			cfg.Logger.Warn("turning off a recovery setting that the configuration has; wpd pg restore has flags for targets", "setting", name)
		}
		if value := c.main[name]; value != "" && value != off {
			all = append(all, setting{name, off}) // PostgreSQL refuses an empty target after one that is set
		}
	}
	// The shell takes a prefetched segment itself, because starting wpd costs more than replaying one.
	// It also maps the exit codes, for a program that fails before it can do so.
	escape := strings.NewReplacer("%", "%%").Replace
	all = append(all,
		setting{"restore_command", `mv "` + PrefetchDir + `/%f` + prefetchSuffix + `" "%p" 2>/dev/null || ` + escape(cfg.FetchCommand) + ` "%f" "%p" || exit $(($? == 1 ? 1 : 200))`},
		setting{"recovery_end_command", escape(cfg.EndCommand)},
		setting{"recovery_target_action", "promote"},
		setting{"recovery_target_timeline", fmt.Sprint(plan.Timeline)})
	if cfg.Standby && cfg.TargetTimeline == 0 {
		all[len(all)-1].value = "latest"
	}
	if target := cfg.Target.setting(); target.name != "" {
		all = append(all, target)
	}
	if cfg.Failover == nil && !c.debian { // the original may be writing these files
		for _, own := range []setting{{"external_pid_file", "external.pid"}, {"log_directory", "log"}} {
			if filepath.IsAbs(c.get(own.name)) {
				all = append(all, own)
			}
		}
	}
	limits, err := c.limits(plan.limits)
	if err != nil {
		return err
	}
	all = append(append(all, limits...), role...)

	old, err := c.d.data.ReadFile(autoConf)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	text := withoutSettings(string(old), func(s setting) bool {
		_, ok := inherited[s.name]
		return ok || slices.ContainsFunc(all, func(ours setting) bool { return ours.name == s.name })
	}) + "\n# Added by wpd pg restore.\n"
	for _, s := range all {
		text += s.String()
	}
	signal := "recovery.signal"
	if cfg.Standby {
		signal = "standby.signal"
	}
	root := c.d.data
	return errors.Join(root.RemoveAll("standby.signal"), root.RemoveAll("recovery.signal"), root.WriteFile(autoConf, []byte(text), 0o600), root.WriteFile(signal, nil, 0o600))
}

// limits returns the limits that the configuration has lower than the original had them.
// PostgreSQL refuses to recover with those. pg_control has the original's at the backup, and needed has the later ones.
func (c *configuration) limits(needed serverLimits) (raised []setting, err error) {
	const limitsAt, newestKnownVersion = 180, 1800
	control, err := c.d.data.ReadFile(controlFilePending)
	if err != nil {
		return nil, err
	}
	if len(control) >= 512 && le.Uint32(control[controlVersionAt:]) <= newestKnownVersion {
		needed.raise(control[limitsAt:])
	}
	for i, standard := range []setting{{"max_connections", "100"}, {"max_worker_processes", "8"}, {"max_wal_senders", "10"}, {"max_prepared_transactions", "0"}, {"max_locks_per_transaction", "64"}} {
		need := int64(needed[i])
		if has, err := strconv.ParseInt(cmp.Or(c.get(standard.name), standard.value), 0, 64); err == nil && has < need {
			raised = append(raised, setting{standard.name, fmt.Sprint(need)})
		}
	}
	return raised, nil
}

func withoutSettings(text string, drop func(setting) bool) string {
	return strings.Join(slices.DeleteFunc(slices.Collect(strings.Lines(text)), func(line string) bool { return drop(parseSetting(line)) }), "")
}

// EndRecovery removes from a data directory what only its recovery needed. Otherwise a standby that is made
// of this server would inherit the target and the timeline, and never follow it.
func EndRecovery(dir string) error {
	path := filepath.Join(dir, autoConf)
	old, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	// A line that turns a setting off stays, because it overrides postgresql.conf.
	text := withoutSettings(string(old), func(s setting) bool {
		off, ok := inherited[s.name]
		return slices.Contains(alwaysSet, s.name) || ok && strings.HasPrefix(s.name, "recovery_target") && s.value != off
	})
	if err := writeFile(path+".wpd", func(f *os.File) error {
		_, err := f.WriteString(text)
		return errors.Join(err, f.Sync())
	}); err != nil {
		return err
	}
	return errors.Join(os.Rename(path+".wpd", path), syncPath(dir), removeUnusedLinks(dir), os.RemoveAll(filepath.Join(dir, PrefetchDir)))
}
