package main

import (
	"maps"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/fstest"

	"github.com/stretchr/testify/require"
)

func TestCommentsAreCurrent(t *testing.T) {
	files, err := outdated(newModule("../../..", modulePath), documented)
	require.NoError(t, err)
	require.Empty(t, slices.Sorted(maps.Keys(files)), `the comments of aliases differ from their targets: run "go generate ." in the root of the module`)
}

const target = `package inner

import (
	"time"

	"example.com/lib/low"
)

// Settings has a comment that is not for users.
type Settings struct {
	// ID has the name of a type.
	ID    low.ID
	Parts map[low.Kind][]*Part // by kind
	Other Other
	Age   time.Duration
	// hidden is not shown.
	hidden int // nor is this
}

// Check has parameters.
func (s *Settings) Check(ID low.ID) (Part, error) { return Part{}, nil }

func (s Settings) check() {}

func (Other) Foreign() {}

type (
	Part  struct{}
	Other int
)
`

const before = `package front

import "example.com/lib/inner"

type (
	// Config is for users.
	//
	// Its definition:
	//
	//	type Config struct{ Gone bool }
	Config = inner.Settings
	// Piece is new.
	Piece = inner.Part
)
`

const after = `package front

import "example.com/lib/inner"

type (
	// Config is for users.
	//
	// Its definition:
	//
	//	type Config struct {
	//		// ID has the name of a type.
	//		ID    lib.Number
	//		Parts map[low.Kind][]*Piece // by kind
	//		Other inner.Other
	//		Age   time.Duration
	//	}
	//
	//	// Check has parameters.
	//	func (s *Config) Check(ID lib.Number) (Piece, error)
	Config = inner.Settings
	// Piece is new.
	//
	// Its definition:
	//
	//	type Piece struct{}
	Piece = inner.Part
)
`

// rewriteFront returns what becomes of a package that has aliases for the types of target.
func rewriteFront(t *testing.T, source string) (string, error) {
	root := t.TempDir()
	require.NoError(t, os.CopyFS(root, fstest.MapFS{
		"lib.go":         {Data: []byte("package lib\nimport \"example.com/lib/low\"\ntype Number = low.ID\n")},
		"inner/inner.go": {Data: []byte(target)},
		"front/front.go": {Data: []byte(source)},
	}))
	files, err := outdated(newModule(root, "example.com/lib"), []string{"front"})
	return string(files[filepath.Join(root, "front", "front.go")]), err
}

func TestDefinition(t *testing.T) {
	got, err := rewriteFront(t, before)
	require.NoError(t, err)
	require.Equal(t, after, got)

	got, err = rewriteFront(t, after)
	require.NoError(t, err)
	require.Empty(t, got, "a current file does not change")
}

func TestAliasesThatCannotBeDocumented(t *testing.T) {
	const head = "package front\nimport \"example.com/lib/inner\"\n"
	_, err := rewriteFront(t, head+"type Config = inner.Settings\n")
	require.ErrorContains(t, err, "alias Config has no doc comment")
	_, err = rewriteFront(t, head+"// Config is.\ntype Config = inner.Missing\n")
	require.ErrorContains(t, err, "does not define Missing")
}
