package emptytarget

import (
	"log/slog"
	"os"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/wal/api"
)

func TestOnlyAnUnmountedVolumeIsRefused(t *testing.T) {
	dir := t.TempDir()
	require.NoError(t, os.Mkdir(dir+"/a disk", 0o700))
	require.NoError(t, os.Symlink("a disk", dir+"/link"))
	const (
		system = "/dev/a / ext4 rw 0 0\n"
		disk   = "/dev/b\tDIR/a\\040disk ext4 noauto 0 0\n"
	)
	for name, c := range map[string]struct {
		fstab, mounts string
		refused       bool
	}{
		"unmounted":               {system + disk, system, true},
		"unmounted below a mount": {disk, "/dev/c DIR ext4", true},
		"unmounted at the target": {"/dev/b DIR/link/copy/ ext4", system, true},
		"listed through a link":   {"/dev/b DIR/link ext4", system, true},
		"mounted":                 {system + disk, system + disk, false},
		"mounted through a link":  {"/dev/b DIR/link ext4", disk, false},
		"mounted further down":    {"/dev/c DIR ext4", disk, false},
		"another volume":          {"/dev/c DIR/a ext4\n/dev/d none swap\n\nshort", system, false},
		"comment":                 {" #" + disk, system, false},
		"chroot":                  {system, "proc /proc proc", false},
		"no fstab":                {"", system, false},
		"no table of mounts":      {disk, "", false},
	} {
		t.Run(name, func(t *testing.T) {
			root := fstest.MapFS{}
			for table, text := range map[string]string{configuredMounts: c.fstab, presentMounts: c.mounts} {
				if text != "" {
					root[table] = &fstest.MapFile{Data: []byte(strings.ReplaceAll(text, "DIR", dir))}
				}
			}
			for _, target := range []string{"/link/copy", "/a%20disk/copy"} {
				checkAdmission(t, Run{URL: "file://" + dir + target, Incarnation: 1, root: root}, c.refused)
			}
		})
	}
}

// checkAdmission admits the first backup to an empty target, and a later one.
func checkAdmission(t *testing.T, r Run, unmounted bool) {
	var said strings.Builder
	r.Logger = slog.New(slog.NewTextHandler(&said, nil))
	_, errFirst := r.Admit(t.Context())
	require.Empty(t, said.String())

	r.Targets = []fsm.LastBackup{{Time: 1, Target: r.URL, Incarnation: 1}}
	_, errLater := r.Admit(t.Context())
	for _, err := range []error{errFirst, errLater} {
		if !unmounted {
			require.NoError(t, err, r.URL)
			require.Contains(t, said.String(), "starts a new copy")
			continue
		}
		require.ErrorIs(t, err, api.ErrInvalid, r.URL)
		require.ErrorContains(t, err, "is not mounted")
	}
}

func TestRememberedMountPoint(t *testing.T) {
	dir := t.TempDir()
	last := fsm.LastBackup{Time: 1, Target: "file://" + dir + "/disk/monday", Incarnation: 1, MountPoint: dir + "/disk"}
	for name, c := range map[string]struct {
		target, mounted string
		incarnation     uint64
		refused         bool
	}{
		"unmounted":               {"/disk/monday", "/", 1, true},
		"unmounted below a mount": {"/disk/monday", dir, 1, true},
		"a new directory":         {"/disk/tuesday", "/", 1, true},
		"after a recovery":        {"/disk/monday", "/", 2, true},
		"mounted":                 {"/disk/monday", dir + "/disk", 1, false},
		"another volume":          {"/other/monday", "/", 1, false},
		"a longer name":           {"/disk2/monday", "/", 1, false},
		"further down":            {"/disk/tuesday/wpd", "/", 1, true},
		"the mount point itself":  {"/disk", "/", 1, true},
	} {
		_, err := Run{
			URL: "file://" + dir + c.target, Logger: slog.New(slog.DiscardHandler), Incarnation: c.incarnation, Targets: []fsm.LastBackup{last},
			root: fstest.MapFS{presentMounts: {Data: []byte("/dev/a " + c.mounted + " ext4")}},
		}.Admit(t.Context())
		if c.refused {
			require.ErrorIs(t, err, api.ErrInvalid, name)
		} else {
			require.NoError(t, err, name)
		}
	}
}
