package main

import (
	"context"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/wpd-io/wpd/internal/cli/clitest"
)

// trashPage is docs/use/trash.md at a server. The page has only the cures, so that nobody pastes a mistake.
type trashPage struct {
	clitest.TopicWorld
	unrun  map[string][]string // the commands by the title of their section
	backup string
}

func newTrashPage(t *testing.T) *trashPage {
	p := &trashPage{TopicWorld: clitest.NewTopicWorld(t, "1"), unrun: map[string][]string{}, backup: t.TempDir()}
	page, err := os.ReadFile("../../docs/use/trash.md")
	require.NoError(t, err)
	for section := range strings.SplitSeq(strings.TrimPrefix(string(page), "# "), "\n## ") {
		title, _, _ := strings.Cut(section, "\n")
		if commands := commandsOf(t, clitest.InputFile(t, section)); len(commands) > 0 {
			p.unrun[title] = commands
		}
	}
	return p
}

// follow runs the commands of a section, and returns what they print.
func (p *trashPage) follow(title string) string {
	p.T.Helper()
	require.Contains(p.T, p.unrun, title)
	var out strings.Builder
	for _, line := range p.unrun[title] {
		out.WriteString(p.wpd(strings.TrimPrefix(line, "wpd ")))
	}
	delete(p.unrun, title)
	return out.String()
}

func (p *trashPage) wpd(line string) string {
	p.T.Helper()
	return p.OK(strings.Fields(strings.ReplaceAll(line, "s3://our-wal-backup", p.backup))...)
}

// produce appends records with one key to partition 0.
func (p *trashPage) produce(topic string, values ...string) {
	p.OK("topic", "append", topic, "-p", "0", "--key", "k", clitest.InputFile(p.T, strings.Join(values, "\n")+"\n"))
}

// consume lets a new member of the group billing read and commit one record. Without an offset it would begin at 0.
func (p *trashPage) consume(topic string) *kgo.Record {
	ctx, cancel := context.WithTimeout(p.T.Context(), clitest.ServeWait)
	defer cancel()
	consumer := p.Kafka(kgo.ConsumerGroup("billing"), kgo.ConsumeTopics(topic), kgo.DisableAutoCommit())
	defer consumer.Close()
	fetches := consumer.PollRecords(ctx, 1)
	require.NoError(p.T, fetches.Err())
	require.NoError(p.T, consumer.CommitRecords(ctx, fetches.Records()...))
	return fetches.Records()[0]
}

// TestTrashPage makes each mistake of docs/use/trash.md, and then runs the page's commands.
func TestTrashPage(t *testing.T) {
	p := newTrashPage(t)
	p.wpd("topic create orders --partitions 3")
	p.produce("orders", "a", "b", "c")
	require.Equal(t, "a", string(p.consume("orders").Value))
	p.wpd("topic delete orders --yes")
	require.Regexp(t, `orders +3 +deleted`, p.follow("I deleted something"))
	p.follow("A deleted topic or log")
	next := p.consume("orders")
	require.Equal(t, "b", string(next.Value))
	require.EqualValues(t, 1, next.Offset)

	p.wpd("topic create clicks --retention-age 180d")
	p.produce("clicks", "old")
	p.wpd("topic set clicks --retention-age 1ms")
	p.wpd("gc run --wait")
	require.Empty(t, p.wpd("topic read clicks"), "retention has trimmed it")
	p.follow("A wrong retention")
	p.produce("clicks", "new")
	require.Equal(t, "old\n", p.wpd("topic read clicks-before"))
	require.Equal(t, "new\n", p.wpd("topic read clicks"))

	p.wpd("topic create prices")
	p.produce("prices", "1", "2")
	p.wpd("topic set prices --config cleanup.policy=compact")
	p.wpd("gc run --wait")
	require.Equal(t, "2\n", p.wpd("topic read prices"), "it is cleaned")
	p.follow("Compaction turned on by mistake")
	require.Equal(t, "1\n2\n", p.wpd("topic read prices-before"))

	p.AppendNumbers("events", 1, 3)
	p.wpd("log trim events --before 3 --yes")
	p.wpd("log trim orders~0 --before 3 --yes")
	p.follow("A trim")
	p.RequireNumbers("events-before", 3)
	require.Equal(t, "a\nb\nc\n", p.wpd("topic read orders-0-before"))

	p.AppendNumbers("invoices", 1, 3)
	p.wpd("backup --to s3://our-wal-backup")
	p.wpd("log delete invoices --yes")
	p.wpd("gc run --wait --keep-trash=false")
	require.Empty(t, trashed(p.World))
	p.follow("When the trash no longer has it")
	p.RequireNumbers("invoices", 3)

	createAndDelete(p.World, "scratch")
	require.Contains(t, p.follow("The window"), "from 3 days to off")
	p.follow("Space")
	require.Empty(t, trashed(p.World))
	require.Empty(t, p.unrun)
}
