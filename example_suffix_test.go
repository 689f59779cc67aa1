package wpd_test

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/node"
)

type record struct {
	Index uint64 // your own number, because an LSN is never used again
	Data  string
	Drop  bool // drop the records from Index on
}

func appendRecords(ctx context.Context, w *wpd.Writer, records ...record) error {
	var entries []wpd.Entry
	for _, r := range records {
		data, err := json.Marshal(r)
		if err != nil {
			return err
		}
		entries = append(entries, wpd.Entry{Data: data})
	}
	_, err := w.AppendBatch(ctx, entries)
	return err
}

func liveRecords(ctx context.Context, log *wpd.Log, first wpd.LSN) (live []record, _ error) {
	for e, err := range log.Read(ctx, wpd.From(first), wpd.Linearizable()) {
		if err != nil {
			return nil, err
		}
		var r record
		if err := json.Unmarshal(e.Data, &r); err != nil {
			return nil, err
		}
		if r.Drop {
			live = slices.DeleteFunc(live, func(x record) bool { return x.Index >= r.Index })
		} else {
			live = append(live, r)
		}
	}
	return live, nil
}

// ownName matches what follows the store's name in the names of its logs.
var ownName = regexp.MustCompile(`^/(first|fork-[A-Z2-7]{26,})$`)

type forkingStore struct {
	client  *wpd.Client
	name    string
	term    uint64      // this primary's own
	pointer *wpd.Writer // of the log whose last entry names the current log
	log     *wpd.Log
	writer  *wpd.Writer
}

func (s *forkingStore) dropFrom(ctx context.Context, lsn wpd.LSN) error {
	if err := s.writer.Close(); err != nil {
		return err
	}
	fork, err := s.log.Fork(ctx, s.name+"/fork-"+rand.Text(), wpd.ForkOptions{At: lsn})
	if err != nil {
		return err
	}
	if s.writer, err = fork.Writer(ctx, wpd.ExclusiveAt64(s.term)); err != nil { // a fork begins without a term
		return err
	}
	if _, err := s.pointer.Append(ctx, []byte(fork.Name())); err != nil { // this step decides
		return err
	}
	s.log = fork
	return s.deleteOthers(ctx)
}

func (s *forkingStore) open(ctx context.Context) error {
	pointers, err := s.client.CreateOrOpen(ctx, s.name, wpd.LogConfig{})
	if err != nil {
		return err
	}
	if s.pointer, err = pointers.Writer(ctx, wpd.ExclusiveAt64(s.term)); err != nil {
		return err
	}
	current := ""
	for e, err := range pointers.Read(ctx, wpd.Last(1), wpd.Linearizable()) {
		if err != nil {
			return err
		}
		current = string(e.Data)
	}
	if current == "" {
		s.log, err = s.client.CreateOrOpen(ctx, s.name+"/first", wpd.LogConfig{})
	} else {
		s.log, err = s.client.Log(ctx, current)
	}
	if err != nil {
		return err
	}
	if s.writer, err = s.log.Writer(ctx, wpd.ExclusiveAt64(s.term)); err != nil {
		return err
	}
	return s.deleteOthers(ctx)
}

func (s *forkingStore) deleteOthers(ctx context.Context) error {
	var others []string
	for info, err := range s.client.Logs(ctx, s.name+"/") {
		if err != nil {
			return err
		}
		if info.Name != s.log.Name() && ownName.MatchString(strings.TrimPrefix(info.Name, s.name)) {
			others = append(others, info.Name)
		}
	}
	if err := s.pointer.Confirm(ctx); err != nil { // so none of them is a successor's
		return err
	}
	for _, name := range others {
		err := s.client.Delete(ctx, name)
		_, held := errors.AsType[*wpd.HeldError](err) // a later start deletes it, once its holds are released
		if err != nil && !held && !errors.Is(err, wpd.ErrNotFound) {
			return err
		}
	}
	return nil
}

// A Raft follower replaces its last entries. The log keeps them, and a record tells every replay to drop them.
func Example_dropSuffixWithARecord() {
	ctx := context.Background()
	log, done := exampleLog()
	defer done()
	w, err := log.Writer(ctx, wpd.Exclusive())
	if err != nil {
		panic(err)
	}
	if err := appendRecords(ctx, w, record{Index: 1, Data: "a"}, record{Index: 2, Data: "b"}, record{Index: 3, Data: "c"}); err != nil {
		panic(err)
	}
	if err := appendRecords(ctx, w, record{Index: 2, Drop: true}, record{Index: 2, Data: "x"}); err != nil {
		panic(err)
	}
	live, err := liveRecords(ctx, log, 1)
	if err != nil {
		panic(err)
	}
	for _, r := range live {
		fmt.Println(r.Index, r.Data)
	}
	// Output:
	// 1 a
	// 2 x
}

// The program goes on in a fork, which gives the LSNs of the dropped entries to new ones.
func Example_dropSuffixWithAFork() {
	ctx := context.Background()
	n, err := node.Open(ctx, node.Config{Bucket: "mem://"})
	if err != nil {
		panic(err)
	}
	defer n.Close()
	s := &forkingStore{client: n.Client(), name: "raft", term: 1}
	if err := s.open(ctx); err != nil {
		panic(err)
	}
	for _, data := range []string{"a", "b", "c"} {
		s.writer.AppendAsync(ctx, wpd.Entry{Data: []byte(data)})
	}
	if err := s.dropFrom(ctx, 2); err != nil {
		panic(err)
	}
	if _, err := s.writer.Append(ctx, []byte("x")); err != nil {
		panic(err)
	}
	for e, err := range s.log.Read(ctx, wpd.Earliest) {
		if err != nil {
			panic(err)
		}
		fmt.Printf("%d %s\n", e.LSN, e.Data)
	}
	// Output:
	// 1 a
	// 2 x
}
