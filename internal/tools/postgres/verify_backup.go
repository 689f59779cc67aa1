package postgres

import (
	"archive/tar"
	"bufio"
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"path"
	"strings"
)

// fileSet is a digest of files with their sizes and checksums. It does not depend on their order, and does not grow.
type fileSet struct{ count, sum uint64 }

func (s *fileSet) add(name string, size int64, checksum string) {
	hash := sha256.Sum256(fmt.Appendf(nil, "%q %d %s", path.Clean(name), size, checksum))
	s.count, s.sum = s.count+1, s.sum+le.Uint64(hash[:])
}

// verifyBackup compares the files of b's own log with the manifest that the server made of them. Damage is an ErrGap.
func (c *catalog) verifyBackup(ctx context.Context, b Backup, progress func(n int64)) error {
	var archived, listed fileSet
	damage := func(format string, args ...any) error {
		return refuse(ErrGap, "take a new backup", "log %s is not whole: %s", baseLog(c.name, b.ID), fmt.Sprintf(format, args...))
	}
	err := c.readBackup(ctx, b, progress, func(file string, content io.Reader) (err error) {
		switch file {
		case manifestFile:
			err = listed.addManifest(content)
		case archiveFile:
			err = archived.addArchive("", content)
		default:
			err = archived.addArchive("pg_tblspc/"+strings.TrimSuffix(file, ".tar"), content)
		}
		// The errors of the log are wrapped, so these are of the content.
		if err == errManifest || err == tar.ErrHeader || err == io.ErrUnexpectedEOF {
			return damage("%s: %v", file, err)
		}
		return err
	})
	if err == nil && (archived != listed || listed.count == 0) {
		return damage("its %d files do not have the names, sizes and checksums of the %d in its manifest", archived.count, listed.count)
	}
	return err
}

func (s *fileSet) addArchive(dir string, archive io.Reader) error {
	buffer := make([]byte, 64<<10)
	for files := tar.NewReader(archive); ; {
		header, err := files.Next()
		if err == io.EOF {
			return nil
		}
		if err != nil && !errors.Is(err, tar.ErrInsecurePath) {
			return err
		}
		if header.Typeflag != tar.TypeReg {
			continue
		}
		hash := crc32.New(castagnoli)
		if _, err := io.CopyBuffer(hash, struct{ io.Reader }{files}, buffer); err != nil {
			return err
		}
		s.add(path.Join(dir, header.Name), header.Size, hex.EncodeToString(le.AppendUint32(nil, hash.Sum32())))
	}
}

var errManifest = errors.New("it does not match its own checksum")

// addManifest relies on the server's layout: a line for each file, and a last one with the checksum of all before it.
func (s *fileSet) addManifest(manifest io.Reader) error {
	hash := sha256.New()
	for lines := bufio.NewReader(manifest); ; {
		line, err := lines.ReadBytes('\n')
		if err == io.EOF {
			return errManifest
		} else if err != nil {
			return err
		}
		if bytes.HasPrefix(line, []byte(`"Manifest-Checksum"`)) {
			if !bytes.Contains(line, hex.AppendEncode(nil, hash.Sum(nil))) {
				return errManifest
			}
			return nil
		}
		hash.Write(line)
		if !bytes.HasPrefix(line, []byte(`{ "Path"`)) && !bytes.HasPrefix(line, []byte(`{ "Encoded-Path"`)) {
			continue
		}
		var file struct {
			Path, Checksum string
			Encoded        string `json:"Encoded-Path"` // of a name that is not UTF-8
			Size           int64
		}
		errLine := json.Unmarshal(bytes.TrimRight(line, ",\n"), &file)
		name, errName := hex.DecodeString(file.Encoded)
		if errLine != nil || errName != nil {
			return errManifest
		}
		s.add(cmp.Or(file.Path, string(name)), file.Size, file.Checksum)
	}
}
