package life

import (
	"bytes"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing/synctest"

	"github.com/wpd-io/wpd/testcluster/decoder"
)

// harm is what the damage has done, as far as it excuses a result. The operator does not look at it.
type harm struct {
	damaged        bool
	killed         bool // the node had no time to record where its chains end
	lostDataDir    bool
	lostCheckpoint bool // the newest in the bucket, interim or not
	deletedRecord  bool // of a stateless node's metadata
	lostClaim      bool // an object in incarnations/, whose checksum is part of every position
	lostForGood    bool // entries of some log, perhaps an internal one, have no intact copy or no trace
	lostInternal   bool // such entries include positions, transactions, snapshots or cleaned parts

	lostRecords []byte    // what a stateless node's last records had, if they were deleted
	untraced    []*object // the fragments whose loss cannot be detected
}

// object is a file of the bucket or of a backup, as it was before the damage.
type object struct {
	dir, key string
	data     []byte
	decoded  *decoder.Object // nil unless it is a fragment, an opening, a seal or a pack
	damaged  bool
	deleted  bool
}

func (o *object) path() string { return filepath.Join(o.dir, filepath.FromSlash(o.key)) }

// damageKind chooses what to damage. Kinds are drawn, and not objects, so that rare objects come up.
type damageKind struct {
	name     string
	weight   int
	inBackup bool
	choose   func(l *life, all []*object) []*object // nil for the data directory
}

const lastRecords = "last metadata records"

var damageKinds = []damageKind{
	{"fragment", 4, false, oneOf(isKind(decoder.Fragment))},
	{"last fragment", 2, false, lastOf(1, isKind(decoder.Fragment))},
	{"attach record and data directory", 2, false, withDataDir(oneOf(continuesLog))},
	{"opening", 1, false, oneOf(isKind(decoder.Opening))},
	{"seal", 2, false, oneOf(isKind(decoder.Seal))},
	{"index", 2, false, oneOf(hasKey(`^index/\w+/\w{16}-`))},
	{"newest index", 1, false, lastOf(1, hasKey(`^index/\w+/\w{16}-`))},
	{"index part", 1, false, oneOf(hasKey(`^index/.*-[ab]$`))},
	{"both copies of a part", 2, false, withTwin(hasKey(`^index/.*-a$`))},
	{"pack", 6, false, oneOf(isKind(decoder.Pack))},
	{"cleaned part", 4, false, func(l *life, all []*object) []*object { return oneOf(l.hasCleanedPart)(l, all) }},
	{"compacted index", 1, false, oneOf(hasKey(`^packs/.*-[ab]$`))},
	{"both compacted indexes", 4, false, withTwin(hasKey(`^packs/.*-a$`))},
	{"checkpoint", 1, false, oneOf(hasKey(`^checkpoint`))},
	{"newest checkpoint", 1, false, lastOf(1, hasKey(`^checkpoints/`))},
	{"all checkpoints", 3, false, lastOf(100, hasKey(`^checkpoints/`))},
	{"interim checkpoint", 1, false, oneOf(hasKey(`^interim/`))},
	{"metadata record", 2, false, oneOf(hasKey(`^metadata/`))},
	{lastRecords, 5, false, lastOf(2, hasKey(`^metadata/`))},
	{"node record", 1, false, oneOf(hasKey(`^nodes/\w.*/\w{16}$`))},
	{"incarnation", 3, false, oneOf(hasKey(`^incarnations/`))},
	{"cluster.json", 1, false, oneOf(hasKey(`^cluster\.json$`))},
	{"key-store.json", 1, false, oneOf(hasKey(`^key-store\.json$`))},
	{"data directory", 5, false, nil},
	{"backup's entries", 2, true, oneOf(holdsEntries)},
	{"backup's index", 1, true, oneOf(hasKey(`^index/|-[ab]$`))},
	{"backup's checkpoint", 1, true, oneOf(hasKey(`^checkpoint`))},
	{"backup's own record", 1, true, oneOf(hasKey(`^backup/`))},
	{"backup's other object", 1, true, oneOf(hasKey(`^(cluster\.json|nodes/|incarnations/|chains/\w+/0{16})`))},
}

func isKind(kind byte) func(*object) bool {
	return func(o *object) bool { return o.decoded != nil && o.decoded.Kind == kind }
}

func holdsEntries(o *object) bool { return o.decoded != nil && len(o.decoded.Slices) > 0 }

// continuesLog reports whether an object attaches a log that has entries already.
func continuesLog(o *object) bool {
	return o.decoded != nil && slices.ContainsFunc(o.decoded.Attached, func(a decoder.Attached) bool { return a.First > 1 })
}

// withDataDir loses the data directory too, if there is one.
func withDataDir(choose func(*life, []*object) []*object) func(*life, []*object) []*object {
	return func(l *life, all []*object) []*object {
		chosen := choose(l, all)
		l.lostDataDir = l.lostDataDir || len(chosen) > 0 && !l.config.Stateless
		return chosen
	}
}

// hasCleanedPart reports whether an object has a user's entry in a log that is not a user's. It misses encrypted ones.
func (l *life) hasCleanedPart(o *object) bool {
	for _, data := range internalData([]*object{o}, l.users()) {
		if bytes.Contains(data, []byte("entry-")) {
			return true
		}
	}
	return false
}

func hasKey(pattern string) func(*object) bool {
	re := regexp.MustCompile(pattern)
	return func(o *object) bool { return re.MatchString(o.key) }
}

func filter(all []*object, keep func(*object) bool) []*object {
	return slices.DeleteFunc(slices.Clone(all), func(o *object) bool { return !keep(o) })
}

func oneOf(fits func(*object) bool) func(*life, []*object) []*object {
	return func(l *life, all []*object) []*object {
		fitting := filter(all, fits)
		if len(fitting) == 0 {
			return nil
		}
		return []*object{pick(l, fitting)}
	}
}

func lastOf(count int, fits func(*object) bool) func(*life, []*object) []*object {
	return func(_ *life, all []*object) []*object {
		fitting := filter(all, fits)
		return fitting[max(len(fitting)-count, 0):]
	}
}

// withTwin chooses an object whose key ends with -a, and the one with -b.
func withTwin(fits func(*object) bool) func(*life, []*object) []*object {
	return func(l *life, all []*object) []*object {
		one := oneOf(fits)(l, all)
		if one == nil {
			return nil
		}
		return append(one, filter(all, func(o *object) bool { return o.key == strings.TrimSuffix(one[0].key, "a")+"b" })...)
	}
}

// damage does one to three kinds of damage, with the node running, stopped or killed.
func (l *life) damage() {
	l.doing = "the damage"
	var deck []damageKind
	for _, kind := range damageKinds {
		deck = append(deck, slices.Repeat([]damageKind{kind}, kind.weight)...)
	}
	for _, t := range l.topics {
		for _, g := range t.logs {
			g.cleanedTo = l.cleaningOf(g).To
		}
	}
	var unuploaded []*entry
	if t := l.anyTopic(isJournaled); t != nil {
		l.appendUnuploaded(t)
		unuploaded = l.findUnuploaded()
	}
	state := pick(l, []string{"running", "stopped", "killed"})
	l.note("damaged while " + state)
	switch state {
	case "stopped":
		l.must(l.stop())
	case "killed":
		l.killed = true
		l.kill()
	}
	synctest.Wait() // the node does nothing more until time passes
	all := l.objects()
	if losesCleanedPart(l.seed) {
		l.inflict(damageKind{name: "newest cleaned part", choose: lastOf(1, l.hasCleanedPart)}, all)
	}
	for left := pick(l, []int{1, 1, 2, 3}); left > 0; {
		if kind := pick(l, deck); l.inflict(kind, all) {
			l.note("damage: " + kind.name)
			left--
		}
	}
	if l.lostDataDir {
		l.killed = l.killed || l.server != nil
		l.kill()
		l.must(os.RemoveAll(l.config.DataDir))
		l.logf("DAMAGE: the data directory is lost")
	}
	l.damaged = true
	l.lostCheckpoint = slices.ContainsFunc(l.newestCheckpoint(all), func(o *object) bool { return o.damaged })
	l.findCopies(all)
	if l.features[journals] {
		l.setUnuploadedFates(unuploaded, all, l.damageMembers())
	}
}

// inflict reports whether there was anything of the kind to damage.
func (l *life) inflict(kind damageKind, all []*object) bool {
	if kind.choose == nil {
		possible := !l.config.Stateless && !l.lostDataDir
		l.lostDataDir = l.lostDataDir || possible
		return possible
	}
	victims := kind.choose(l, filter(all, func(o *object) bool { return !o.damaged && kind.inBackup == (o.dir != l.bucket) }))
	how := pick(l, []string{"deleted", "deleted", "changed in one byte", "truncated to nothing"})
	for _, o := range victims {
		l.logf("DAMAGE: %s: %s is %s%s", kind.name, o.path(), how, contents(o))
		o.damaged = true
		switch how {
		case "deleted":
			o.deleted = true
			l.must(os.Remove(o.path()))
		case "changed in one byte":
			changed := bytes.Clone(o.data)
			changed[l.rnd.IntN(len(changed))] ^= 0xff
			l.must(replaceFile(o.path(), changed))
		default:
			l.must(replaceFile(o.path(), nil))
		}
		if now, err := os.ReadFile(o.path()); !errors.Is(err, fs.ErrNotExist) && (err != nil || bytes.Equal(now, o.data)) {
			l.fatalf("the damage has not taken effect", "%s: %v", o.path(), err)
		}
		l.deletedRecord = l.deletedRecord || o.deleted && strings.HasPrefix(o.key, "metadata/")
		l.lostClaim = l.lostClaim || strings.HasPrefix(o.key, "incarnations/")
		if o.deleted && kind.name == lastRecords {
			l.lostRecords = append(l.lostRecords, o.data...)
		}
	}
	return len(victims) > 0
}

var checkpointID = regexp.MustCompile(`checkpoint(?:s|-parts)/(\w+-\w+)`)

// newestCheckpoint returns the manifest and the parts of the bucket's newest checkpoint.
func (l *life) newestCheckpoint(all []*object) (objects []*object) {
	newest := ""
	for _, o := range all {
		switch id := checkpointID.FindStringSubmatch(o.key); {
		case id == nil || o.dir != l.bucket || id[1] < newest:
		case id[1] == newest:
			objects = append(objects, o)
		default:
			newest = id[1]
			objects = []*object{o}
		}
	}
	return objects
}

// replaceFile writes a file, even if it is read-only.
func replaceFile(path string, data []byte) error {
	if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	return os.WriteFile(path, data, 0o600)
}

// objects reads the bucket and the backups, each in the order of its keys.
func (l *life) objects() (all []*object) {
	for _, dir := range append([]string{l.bucket}, l.backups...) {
		err := fs.WalkDir(os.DirFS(dir), ".", func(key string, d fs.DirEntry, err error) error {
			if err != nil || d.IsDir() || strings.HasPrefix(key, ".") || strings.HasPrefix(d.Name(), ".") {
				return err
			}
			o := &object{dir: dir, key: key}
			if o.data, err = os.ReadFile(o.path()); err == nil && isChainOrPack(o) {
				o.decoded, err = decoder.Decode(o.data)
			}
			all = append(all, o)
			return err
		})
		if dir == l.bucket || !errors.Is(err, fs.ErrNotExist) { // the first backup may be still to come
			l.must(err)
		}
	}
	return all
}

var isChainOrPack = hasKey(`^chains/|^packs/.*-\w{16}$`)
