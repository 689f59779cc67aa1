//go:build unix

package main

import (
	"encoding/json"
	"fmt"
	"maps"
	"strings"
)

// history is all that is known of one run: what the clients were given and have printed, and their log.
type history struct {
	Log       []string // the data of all entries, from LSN 1 on
	Clients   []clientHistory
	Snapshots []savedSnapshot
}

// clientHistory is one process. No two lines of input are equal, even among different clients.
type clientHistory struct {
	Name   string
	Term   uint64 // 0 for a replica
	Input  []string
	Output []string
}

// savedSnapshot is a snapshot as the log had it.
type savedSnapshot struct {
	Next int // the first LSN that it does not include
	Data []byte
}

// Check returns the first violation of the contract in examples/grpc/README.md.
func (h history) Check() error {
	if err := h.checkLog(); err != nil {
		return err
	}
	counts := h.countAfterEach()
	for _, c := range h.Clients {
		if err := h.checkOutput(c, counts); err != nil {
			return fmt.Errorf("%s: %w", c.Name, err)
		}
	}
	for _, s := range h.Snapshots {
		if err := h.checkSnapshot(s); err != nil {
			return fmt.Errorf("the snapshot before LSN %d: %w", s.Next, err)
		}
	}
	return nil
}

// checkLog requires that the log is a prefix of each primary's input, one after the other in the order of their terms.
func (h history) checkLog() error {
	type origin struct{ client, line int }
	origins := make(map[string]origin)
	for client, c := range h.Clients {
		for line, text := range c.Input {
			origins[text] = origin{client, line}
		}
	}

	stored := make([]int, len(h.Clients))
	var term uint64
	for i, data := range h.Log {
		lsn := i + 1
		from, known := origins[data]
		if !known {
			return fmt.Errorf("LSN %d has %.80q, which no primary was given", lsn, data)
		}
		c := h.Clients[from.client]
		switch {
		case from.line < stored[from.client]:
			return fmt.Errorf("LSN %d has line %d of %s a second time", lsn, from.line+1, c.Name)
		case from.line > stored[from.client]:
			return fmt.Errorf("LSN %d has line %d of %s; want its line %d first", lsn, from.line+1, c.Name, stored[from.client]+1)
		case c.Term < term:
			return fmt.Errorf("LSN %d is of term %d, after an entry of term %d", lsn, c.Term, term)
		}
		stored[from.client]++
		term = c.Term
	}
	return nil
}

func wordOf(data string) string {
	word, _, _ := strings.Cut(data, " ")
	return word
}

// countAfterEach returns for each entry the count of its word once it is applied.
func (h history) countAfterEach() []int {
	state := make(map[string]int)
	counts := make([]int, len(h.Log))
	for i, data := range h.Log {
		word := wordOf(data)
		state[word]++
		counts[i] = state[word]
	}
	return counts
}

// checkOutput requires that a client has passed each entry once, with the state of a replay.
func (h history) checkOutput(c clientHistory, counts []int) error {
	next := 1
	acked := 0
	event := "applied"
	for _, line := range c.Output {
		if line == "ready" && c.Term != 0 && event == "applied" {
			event = "acked"
			continue
		}
		if _, err := fmt.Sscanf(line, "restored %d", &next); err == nil {
			if next < 1 || next > len(h.Log)+1 {
				return fmt.Errorf("it printed %q, but the log has %d entries", line, len(h.Log))
			}
			continue
		}
		var refused int
		if _, err := fmt.Sscanf(line, "refused %d", &refused); err == nil {
			if stored := h.storedOf(c); refused != stored+1 {
				return fmt.Errorf("it printed %q, but the log has %d of its lines", line, stored)
			}
			continue
		}
		if next > len(h.Log) {
			return fmt.Errorf("it printed %.80q, but the log ends before LSN %d", line, next)
		}
		data := h.Log[next-1]
		if want := fmt.Sprintf("%s %d %s %d", event, next, wordOf(data), counts[next-1]); line != want {
			return fmt.Errorf("it printed %.80q; want %.80q", line, want)
		}
		if event == "acked" {
			if acked == len(c.Input) || c.Input[acked] != data {
				return fmt.Errorf("it acknowledged its line %d at LSN %d, which has another entry: %.80q", acked+1, next, data)
			}
			acked++
		}
		next++
	}
	return nil
}

// storedOf returns how many lines of a client's input the log has. checkLog has shown that they are a prefix.
func (h history) storedOf(c clientHistory) int {
	stored := 0
	for _, data := range h.Log {
		if stored < len(c.Input) && data == c.Input[stored] {
			stored++
		}
	}
	return stored
}

func (h history) checkSnapshot(s savedSnapshot) error {
	if s.Next < 1 || s.Next > len(h.Log)+1 {
		return fmt.Errorf("the log has %d entries", len(h.Log))
	}
	var got map[string]int
	if err := json.Unmarshal(s.Data, &got); err != nil {
		return fmt.Errorf("want a JSON object of counts: %w", err)
	}
	want := make(map[string]int)
	for _, data := range h.Log[:s.Next-1] {
		want[wordOf(data)]++
	}
	for word, count := range want {
		if got[word] != count {
			return fmt.Errorf("it counts %.80q %d times; a replay gives %d", word, got[word], count)
		}
	}
	if !maps.Equal(got, want) {
		return fmt.Errorf("it has %d words; a replay gives %d", len(got), len(want))
	}
	return nil
}
