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
	_, err := r.Admit(t.Context())
	require.NoError(t, err, "the first backup to %s", r.URL)
	firstWarning := said.String()

	r.Targets = []fsm.LastBackup{{Time: 1, Target: r.URL, Incarnation: 1}}
	_, err = r.Admit(t.Context())
	if unmounted {
		require.Contains(t, firstWarning, "is not mounted", r.URL)
		require.ErrorIs(t, err, api.ErrInvalid)
		require.ErrorContains(t, err, "is not mounted")
		return
	}
	require.Empty(t, firstWarning)
	require.NoError(t, err)
	require.Contains(t, said.String(), "starts a new copy")
}
