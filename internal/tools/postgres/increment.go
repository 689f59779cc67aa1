package postgres

import (
	"bufio"
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"math"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/wpd-io/wpd"
)

const (
	// incrementPrefix begins the name of a file that holds only the changed blocks of a relation's file.
	incrementPrefix = "INCREMENTAL."
	incrementMagic  = 0xd3ae1f0d
)

// prepareIncrement picks b's parent, and gives the server that backup's manifest.
// Without a backup to build on, b stays a full one.
func (c *catalog) prepareIncrement(ctx context.Context, s *server, b *Backup, logger *slog.Logger) error {
	settings, err := s.show(ctx, "summarize_wal", "block_size", "data_checksums")
	switch {
	case err != nil:
		return err
	case settings[0] == "":
		return refuse(wpd.ErrInvalid, "leave out --incremental", "the server runs PostgreSQL %s, and an incremental backup needs 17 or newer", s.conn.ParameterStatus("server_version"))
	case settings[0] != "on":
		return refuse(wpd.ErrInvalid, "set summarize_wal = on, reload the server, and take a full backup", "summarize_wal is %s, and an incremental backup needs it", settings[0])
	}
	for _, parent := range slices.Backward(c.backups) {
		if !c.newest().includes(parent.Timeline, parent.End) {
			continue
		}
		log, err := c.openBackup(ctx, parent)
		if errors.Is(err, ErrGap) {
			logger.Warn("not building on a backup that cannot be restored", "backup", parent.ID, "error", err)
			continue
		} else if err != nil {
			return err
		}
		control, err := readBackupControl(ctx, log)
		if err != nil {
			return err
		}
		// pg_checksums rewrites pages without WAL, so an increment would lack them, and yet turn the checks on.
		if settings[2] != "off" && !hasChecksums(control) {
			logger.Warn("the server has data checksums, and the newest backup has none; taking a full one", "backup", parent.ID)
			return nil
		}
		if _, err := fmt.Sscan(settings[1], &b.BlockSize); err != nil {
			return fmt.Errorf("the server's block_size is %q: %w", settings[1], err)
		}
		b.Parent = parent.ID
		if err := uploadManifest(ctx, s, log); err != nil {
			return fmt.Errorf("send the manifest of backup %s: %w", parent.ID, err)
		}
		return nil
	}
	logger.Warn("there is no backup to build on; taking a full one")
	return nil
}

// hasChecksums reads data_checksum_version in pg_control. Its offset depends on the version of
// PostgreSQL, but its distance from the constant that shows the format of floats does not.
func hasChecksums(control []byte) bool {
	const floatFormat, distance = 1234567.0, 44
	at := bytes.Index(control, le.AppendUint64(nil, math.Float64bits(floatFormat)))
	return at >= 0 && at+distance+4 <= len(control) && le.Uint32(control[at+distance:]) != 0
}

func uploadManifest(ctx context.Context, s *server, log *logView) error {
	start, err := manifestStart(ctx, log)
	if err != nil {
		return err
	}
	if err := s.send(&pgproto3.Query{String: "UPLOAD_MANIFEST"}); err != nil {
		return err
	}
	for accepted := false; !accepted; {
		message, err := s.conn.ReceiveMessage(ctx)
		if err != nil {
			return err
		}
		if m, ok := message.(*pgproto3.ErrorResponse); ok {
			return pgconn.ErrorResponseToPgError(m)
		}
		_, accepted = message.(*pgproto3.CopyInResponse)
	}
	r, stop := newBackupReader(ctx, log, start, log.tail)
	defer stop()
	for ; r.fill() == nil; r.data = nil {
		if err := s.send(&pgproto3.CopyData{Data: r.data}); err != nil {
			return err
		}
	}
	if r.err != io.EOF {
		return r.err
	}
	if err := s.send(&pgproto3.CopyDone{}); err != nil {
		return err
	}
	return s.awaitReady(ctx)
}

// wholeName returns the file that an archive's file is an increment to, if it is one.
func wholeName(name string) (string, bool) {
	dir, base := path.Split(name)
	base, ok := strings.CutPrefix(base, incrementPrefix)
	// Only these directories hold relations. A tablespace's archive has one directory, such as PG_17_202406281.
	top, _, _ := strings.Cut(dir, "/")
	holdsRelations := top == "base" || top == "global" || top == "pg_tblspc" || strings.HasPrefix(top, "PG_")
	if !ok || !holdsRelations {
		return name, false
	}
	return dir + base, true
}

// applyIncrement writes changed blocks into the file that the earlier backups have left.
//
// The content is a magic number, the number of blocks, the number of blocks to keep of the old file,
// the blocks' numbers, padding to a whole block, and the blocks.
func applyIncrement(root *os.Root, name string, content io.Reader, size, blockSize int64) (err error) {
	header := make([]byte, 12)
	if _, err := io.ReadFull(content, header); err != nil {
		return err
	}
	count := int64(le.Uint32(header[4:]))
	keep := int64(le.Uint32(header[8:]))
	headerBytes := int64(len(header))
	if count > 0 && blockSize > 0 {
		headerBytes = (headerBytes + 4*count + blockSize - 1) / blockSize * blockSize
	}
	if le.Uint32(header) != incrementMagic || blockSize <= 0 || size != headerBytes+count*blockSize {
		return refuse(ErrGap, "take a full backup", "the increment to %s has %d bytes and the header %x, which this wpd cannot read", name, size, header)
	}
	numbers := make([]byte, headerBytes-int64(len(header)))
	if _, err := io.ReadFull(content, numbers); err != nil {
		return err
	}
	f, err := root.OpenFile(name, os.O_WRONLY, 0)
	if errors.Is(err, fs.ErrNotExist) {
		return refuse(ErrGap, "take a full backup", "the backup has an increment to %s, which the earlier backups lack", name)
	} else if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	if err := f.Truncate(keep * blockSize); err != nil {
		return err
	}
	block := make([]byte, blockSize)
	for i := range count {
		if _, err := io.ReadFull(content, block); err != nil {
			return err
		}
		if _, err := f.WriteAt(block, int64(le.Uint32(numbers[4*i:]))*blockSize); err != nil {
			return err
		}
	}
	return nil
}

// makeFull rewrites the label and the manifest of an unpacked increment as those of a full backup.
// PostgreSQL refuses to start with the increment's label, and pg_verifybackup would miss its files.
func (d *directory) makeFull() error {
	label, err := d.data.ReadFile(labelFile)
	if err != nil {
		return err
	}
	lines := slices.DeleteFunc(slices.Collect(strings.Lines(string(label))), func(line string) bool { return strings.HasPrefix(line, "INCREMENTAL FROM ") })
	if err := d.data.WriteFile(labelFile, []byte(strings.Join(lines, "")), 0o600); err != nil {
		return err
	}
	old, err := d.data.Open(manifestFile)
	if err != nil {
		return err
	}
	defer func() { _ = old.Close() }() // only read
	if err := d.data.Remove(manifestFile); err != nil {
		return err
	}
	return writeFile(filepath.Join(d.data.Name(), manifestFile), func(f *os.File) error { return d.rewriteManifest(f, old) })
}

// rewriteManifest relies on the server's layout: one line for each file, and the checksum in the last line.
// Files that were put together get their size and no checksum, because the server never computed one.
func (d *directory) rewriteManifest(to io.Writer, from io.Reader) error {
	hash := sha256.New()
	out := bufio.NewWriter(io.MultiWriter(to, hash))
	lines := bufio.NewScanner(from)
	for lines.Scan() && !strings.HasPrefix(lines.Text(), `"Manifest-Checksum"`) {
		line, err := d.rewriteManifestLine(lines.Text())
		if err != nil {
			return err
		}
		_, _ = out.WriteString(line + "\n") // Flush reports it
	}
	if err := errors.Join(lines.Err(), out.Flush()); err != nil {
		return err
	}
	_, err := fmt.Fprintf(to, "\"Manifest-Checksum\": %q}\n", hex.EncodeToString(hash.Sum(nil)))
	return err
}

// rewriteManifestLine replaces the line of an increment, or of the label, with one for the restored file.
// It returns other lines as they are.
func (d *directory) rewriteManifestLine(line string) (string, error) {
	if !strings.HasPrefix(line, `{ "Path"`) {
		return line, nil
	}
	object, comma := strings.CutSuffix(line, ",")
	var file struct {
		Path     string
		Size     int64
		Modified string `json:"Last-Modified"`
	}
	if err := json.Unmarshal([]byte(object), &file); err != nil {
		return "", fmt.Errorf("the manifest's line %q: %w", line, err)
	}
	name, isIncrement := wholeName(file.Path)
	if !isIncrement && name != labelFile {
		return line, nil
	}
	info, err := os.Stat(filepath.Join(d.data.Name(), name))
	if err != nil {
		return "", err
	}
	file.Path = name
	file.Size = info.Size()
	text, err := json.Marshal(file)
	if err != nil {
		return "", err
	}
	if comma {
		text = append(text, ',')
	}
	return string(text), nil
}
