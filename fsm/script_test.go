package fsm

import (
	"bytes"
	"encoding/hex"
	"fmt"
	"strconv"
	"strings"
	"testing"

	"github.com/cockroachdb/datadriven"
	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm/fsmpb"
)

// TestScripts runs the files in testdata/scripts. A line is a command and its
// arguments; what follows is what became of it. "state" prints the state,
// "raw" takes the bytes of a command in hexadecimal. After each command the
// invariants are checked, and a snapshot must restore to its like.
func TestScripts(t *testing.T) {
	datadriven.Walk(t, "testdata/scripts", func(t *testing.T, path string) {
		s := New()
		index := uint64(0)
		datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string {
			if d.Cmd == "state" {
				return dump(s)
			}
			if d.Cmd == "uses" {
				var log, a uint64
				d.ScanArgs(t, "log", &log)
				d.ScanArgs(t, "a", &a)
				return fmt.Sprintf("needed %v\n", Union(s.Uses(fragment.LogID(log), fragment.Attachment(a))))
			}
			c, err := scripted(t, d)
			if err != nil {
				require.ErrorIs(t, err, ErrStop)
				// protobuf varies the space in its errors from build to build.
				return "STOP: " + strings.ReplaceAll(err.Error(), "\u00a0", " ") + "\n"
			}
			index++
			before := snapshotOf(t, s)
			r, err := s.Apply(index, c)
			require.NoError(t, s.Check())
			requireCounts(t, s)
			after := snapshotOf(t, s)
			restored, rerr := Restore(bytes.NewReader(after), nil)
			require.NoError(t, rerr)
			require.Equal(t, after, snapshotOf(t, restored))
			if err != nil {
				require.ErrorIs(t, err, ErrStop)
				require.Equal(t, before, after, "a command that stops the node must not change the state")
				return "STOP: " + err.Error() + "\n"
			}
			if r.Err != nil {
				s2, _ := Restore(bytes.NewReader(before), nil)
				s2.applied = s.applied
				require.Equal(t, snapshotOf(t, s2), after, "a refusal must not change the state")
				require.NotErrorIs(t, r.Err, ErrStop)
			}
			return printed(r)
		})
	})
}

func snapshotOf(t require.TestingT, s *State) []byte {
	var b bytes.Buffer
	require.NoError(t, s.Snapshot(&b))
	return b.Bytes()
}

// scripted makes the command of a script's line.
func scripted(t *testing.T, d *datadriven.TestData) (*fsmpb.Command, error) {
	if d.Cmd != "raw" {
		return built(t, d), nil
	}
	b, err := hex.DecodeString(strings.TrimSpace(d.Input))
	require.NoError(t, err)
	return Decode(b)
}

func built(t *testing.T, d *datadriven.TestData) *fsmpb.Command {
	list := func(key string) []string {
		for _, arg := range d.CmdArgs {
			if arg.Key == key {
				return arg.Vals
			}
		}
		return nil
	}
	str := func(key string) string { return strings.Join(list(key), ",") }
	num := func(key string) uint64 {
		if str(key) == "" {
			return 0
		}
		n, err := strconv.ParseUint(str(key), 10, 64)
		require.NoError(t, err, d.Pos)
		return n
	}
	log := fragment.LogID(num("log"))
	epoch := fragment.Epoch(num("epoch"))
	ref := fragment.IndexRef{Key: str("key"), Size: 9, Checksum: 0xc0ffee}
	config := LogConfig{EntryBytesMax: uint32(num("max")), Dedicated: num("dedicated") == 1, Zone: str("zone"), Journal: num("journal") == 1, Attributes: str("attributes")}
	config.RetentionAge, config.RetentionBytes = fragment.Micros(num("age")), num("bytes")
	config.Topic = fragment.Topic{Partitions: uint32(num("partitions")), Settings: str("settings")}
	extents := scriptedExtents(t, d)
	switch d.Cmd {
	case "init":
		return NewInitCluster(fragment.ClusterID{15: byte(num("id"))}, 1)
	case "feature":
		return NewSetFeature(num("from"), num("level"))
	case "boot":
		name := str("name")
		if name == "" {
			name, _, _ = strings.Cut(str("id"), "-")
		}
		return NewRegisterBoot(Node{
			Identity: str("id"), Name: name, Boot: num("n"), Nonce: fragment.Nonce{byte(num("nonce"))},
			GRPC: str("grpc"), HTTP: str("http"), Raft: str("raft"), Gossip: str("gossip"),
			Zone: str("zone"), Version: str("version"), Feature: num("feature"),
		})
	case "remove":
		return NewRemoveNode(str("id"))
	case "grant":
		return NewGrantChain(str("id"), num("boot"), Grant{Window: uint32(num("window")), Log: log})
	case "grant-journal":
		return NewGrantChain(str("id"), num("boot"), Grant{Window: 8, Log: log, Journals: strings.Split(str("journals"), "+")})
	case "grant-buckets":
		c := NewGrantChain(str("id"), num("boot"), Grant{Window: 8, Log: log, Buckets: journalBucketsNamed(list("buckets")...)})
		c.GetGrantChain().Kind = uint32(KindJournal) // also without a bucket
		return c
	case "accept-loss":
		return NewAcceptJournalLoss(epoch)
	case "begin-seal":
		return NewBeginSeal(epoch, num("hint"), str("sealer"))
	case "cut":
		return NewAddCut(epoch, fragment.Cut{From: num("from"), To: num("to"), Index: ref})
	case "merge":
		return NewMergeCuts(epoch, num("from"), num("to"), ref)
	case "seal":
		return NewSeal(epoch, Seal{At: num("at"), Index: ref})
	case "create":
		c := NewCreateLog(str("name"), config, fragment.Micros(num("created")))
		c.GetCreateLog().Creator = str("by")
		c.GetCreateLog().Internal = num("internal") != 0
		c.GetCreateLog().AttachTo = uint64(epoch)
		return c
	case "token": // the hash is 32 times the byte given
		x := Token{Name: str("name"), Allow: str("allow"), Created: fragment.Micros(num("created")), LogsMax: num("logs")}
		if n := num("hash"); n != 0 {
			x.Hash = string(bytes.Repeat([]byte{byte(n)}, 32))
		}
		return NewCreateToken(x)
	case "create-topic":
		return NewCreateTopic(str("name"), config, 0, str("by"))
	case "configure-topic":
		return NewConfigureTopic(log, num("version"), config, 0, str("by"))
	case "delete-topic":
		return NewDeleteTopic(log)
	case "broker":
		return NewRegisterBroker(str("id"), num("boot"), str("address"), str("listeners"))
	case "revoke":
		return NewRevokeToken(str("name"))
	case "resume":
		return NewResumeToken(str("name"))
	case "fork":
		return NewForkLog(NewCreateLog(str("name"), config, 0).GetCreateLog(), log, fragment.LSN(num("at")), 7)
	case "delete":
		return NewDeleteLog(log)
	case "configure":
		c := NewConfigureLog(log, num("version"), config)
		c.GetConfigureLog().ReplaceAttributes = num("replace") != 0
		return c
	case "attach":
		return NewAttach(log, epoch, fragment.LSN(num("first")), fragment.Attachment(num("previous")), num("blank") == 1)
	case "detach":
		return NewDetach(log, fragment.Attachment(num("a")), fragment.LSN(num("end")))
	case "release-exclusive":
		return NewReleaseExclusive(log, fragment.Attachment(num("a")), fragment.Generation(num("g")))
	case "exclusive":
		c := NewOpenExclusive(log, fragment.Attachment(num("a")), fragment.Generation(num("g")))
		c.GetOpenExclusive().Term64 = num("term64")
		return c
	case "trim":
		return NewTrim(log, fragment.LSN(num("before")), fragment.LSN(num("tail")))
	case "hold":
		return NewSetHold(log, str("name"), fragment.LSN(num("from")))
	case "release":
		return NewReleaseHold(log, str("name"))
	case "expire": // logs=(id:version:before,...)
		var logs []Expiry
		for _, val := range list("logs") {
			var x Expiry
			_, err := fmt.Sscanf(val, "%d:%d:%d", (*uint64)(&x.Log), &x.Version, (*uint64)(&x.Before))
			require.NoError(t, err, d.Pos)
			logs = append(logs, x)
		}
		return NewExpire(fragment.Micros(num("now")), logs)
	case "incarnation":
		return NewNextIncarnation(num("from"), epoch, log, fragment.Attachment(num("a")), list("members"), str("sealer"))
	case "adopt-chain":
		return NewAdoptChain(Chain{
			Epoch: epoch, Node: str("id"), Boot: num("boot"), Incarnation: num("incarnation"),
			Window: uint32(num("window")), Kind: KindObjects, Log: log, Sealer: str("sealer"),
		})
	case "adopt-log":
		return NewAdoptLog(Log{
			ID: log, Name: str("name"), Config: config, First: fragment.LSN(num("first")), Created: fragment.Micros(num("created")),
			Generation: fragment.Generation(num("g")), Extents: extents,
		})
	case "adopt-extents":
		return NewAdoptExtents(Log{
			ID: log, First: fragment.LSN(num("first")), Generation: fragment.Generation(num("g")), Extents: extents,
		}, fragment.Attachment(num("previous")), num("blank") == 1)
	}
	d.Fatalf(t, "unknown command %s", d.Cmd)
	return nil
}

// scriptedExtents reads extents=(epoch:attachment:previous:first:end,...).
func scriptedExtents(t *testing.T, d *datadriven.TestData) (extents []Extent) {
	for _, arg := range d.CmdArgs {
		if arg.Key != "extents" {
			continue
		}
		for _, val := range arg.Vals {
			var x Extent
			_, err := fmt.Sscanf(val, "%d:%d:%d:%d:%d", (*uint64)(&x.Epoch), (*uint64)(&x.Attachment), (*uint64)(&x.Previous), (*uint64)(&x.First), (*uint64)(&x.End))
			require.NoError(t, err, d.Pos)
			extents = append(extents, x)
		}
	}
	return extents
}

func printed(r Result) string {
	if r.Err != nil {
		return "refused: " + r.Err.Error() + "\n"
	}
	out := "ok"
	if r.Epoch != 0 {
		out += fmt.Sprintf(" epoch=%d", r.Epoch)
	}
	if r.Attachment != 0 {
		out += fmt.Sprintf(" attachment=%d", r.Attachment)
	}
	if r.Generation != 0 {
		out += fmt.Sprintf(" generation=%d", r.Generation)
	}
	if r.Log != nil {
		out += fmt.Sprintf(" log=%d", r.Log.ID)
	}
	return out + "\n"
}

// dump prints everything that a state holds.
func dump(s *State) string {
	var b strings.Builder
	c := s.Cluster()
	fmt.Fprintf(&b, "cluster %x incarnation=%d feature=%d\n", c.ID[15:], c.Incarnation, c.Feature)
	fmt.Fprintf(&b, "highest epoch=%d log=%d attachment=%d\n", s.HighestEpoch(), s.HighestLog(), s.HighestAttachment())
	for n := range s.Nodes() {
		fmt.Fprintf(&b, "node %s boot=%d feature=%d", n.Identity, n.Boot, n.Feature)
		for _, x := range [][2]string{{"grpc", n.GRPC}, {"http", n.HTTP}, {"raft", n.Raft}, {"gossip", n.Gossip}, {"zone", n.Zone}, {"version", n.Version}} {
			if x[1] != "" {
				fmt.Fprintf(&b, " %s=%s", x[0], x[1])
			}
		}
		if n.Broker != 0 {
			fmt.Fprintf(&b, " broker=%d kafka=%s", n.Broker, n.Kafka)
		}
		if n.KafkaListeners != "" {
			fmt.Fprintf(&b, " listeners=%s", n.KafkaListeners)
		}
		if n.Removed {
			b.WriteString(" removed")
		}
		b.WriteString("\n")
	}
	for _, x := range s.Tokens() {
		fmt.Fprintf(&b, "token %s %s hash=%.1x allow=%s logs=%d/%d\n", x.Name, x.State, x.Hash, x.Allow, s.LogsCreatedBy(x.Name), x.LogsMax)
	}
	for c := range s.Chains() {
		fmt.Fprintf(&b, "chain %d of %s boot=%d incarnation=%d %s", c.Epoch, c.Node, c.Boot, c.Incarnation, c.State)
		if c.Log != 0 {
			fmt.Fprintf(&b, " log=%d", c.Log)
		}
		if c.Kind == KindJournal {
			fmt.Fprintf(&b, " journals=%v loss-accepted=%t", c.Journals, c.LossAccepted)
		}
		if len(c.JournalBuckets) > 0 || c.JournalNonce != (fragment.Nonce{}) {
			fmt.Fprintf(&b, " buckets=%v nonce=%.1x", c.JournalBuckets, c.JournalNonce[:])
		}
		if c.State != ChainOpen {
			fmt.Fprintf(&b, " hint=%d sealer=%s", c.DurableHint, c.Sealer)
		}
		if c.State == ChainSealed {
			fmt.Fprintf(&b, " at=%d index=%s", c.Seal.At, c.Seal.Index.Key)
		}
		for _, cut := range c.Cuts {
			fmt.Fprintf(&b, " [%d,%d)=%s", cut.From, cut.To, cut.Index.Key)
		}
		b.WriteString("\n")
	}
	for l := range s.Logs("") {
		fmt.Fprintf(&b, "log %d %s max=%d version=%d generation=%d attachment=%d first=%d",
			l.ID, l.Name, l.Config.EntryBytesMax, l.ConfigVersion, l.Generation, l.Attachment, l.First)
		if l.Term64 != 0 {
			fmt.Fprintf(&b, " term=%d", l.Term64)
		}
		if l.Released {
			b.WriteString(" released")
		}
		if l.Config.Dedicated {
			b.WriteString(" dedicated")
		}
		if l.Config.Journal {
			b.WriteString(" journal")
		}
		if l.Config.Attributes != "" {
			fmt.Fprintf(&b, " attributes=%s", l.Config.Attributes)
		}
		if l.Config.Topic.ID != 0 {
			fmt.Fprintf(&b, " topic=%+v", l.Config.Topic)
		}
		if l.Config.Zone != "" {
			fmt.Fprintf(&b, " zone=%s", l.Config.Zone)
		}
		if c := l.Config; c.RetentionAge != 0 || c.RetentionBytes != 0 {
			fmt.Fprintf(&b, " age=%d bytes=%d expired=%d", c.RetentionAge, c.RetentionBytes, l.Expired)
		}
		if l.Fork != nil {
			fmt.Fprintf(&b, " fork%v", *l.Fork)
		}
		for _, h := range l.Holds {
			fmt.Fprintf(&b, " hold(%s)=%d", h.Name, h.From)
		}
		for _, x := range l.AllExtents() {
			fmt.Fprintf(&b, " %d:%d(after %d)[%d,%d)", x.Epoch, x.Attachment, x.Previous, x.First, x.End)
		}
		b.WriteString("\n")
	}
	return b.String()
}
