package overlay_test

import (
	"context"
	"errors"
	"io/fs"
	"iter"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/blobstore/overlay"
)

func storeWith(content string, keys ...string) *blobtest.Mem {
	m := blobtest.NewMem()
	for _, key := range keys {
		m.Put(key, []byte(content))
	}
	return m
}

func listed(t *testing.T, s overlay.Reader, prefix, after string) string {
	var keys []string
	for key, err := range s.List(t.Context(), prefix, after) {
		require.NoError(t, err)
		keys = append(keys, key)
	}
	return strings.Join(keys, " ")
}

// contents reads the keys "a" to "g".
func contents(t *testing.T, s overlay.Reader) string {
	var all []string
	for _, key := range strings.Split("abcdefg", "") {
		data, _, err := s.ReadRange(t.Context(), key, 0, 10)
		if !errors.Is(err, fs.ErrNotExist) {
			require.NoError(t, err)
			all = append(all, key+"="+string(data))
		}
	}
	return strings.Join(all, " ")
}

func TestChanges(t *testing.T) {
	createAndDelete := func(t *testing.T, s *overlay.Store) {
		for _, key := range []string{"a", "c", "e", "g"} {
			require.NoError(t, s.Create(t.Context(), key, []byte("ne"), []byte("w")))
		}
		for _, key := range []string{"d", "e", "missing"} {
			require.NoError(t, s.Delete(t.Context(), key))
		}
	}
	for _, c := range []struct {
		name                  string
		options               overlay.Options
		change                func(*testing.T, *overlay.Store)
		contents, all, afterC string
	}{
		{
			name: "a preview shows all changes", change: createAndDelete,
			contents: "a=new b=old c=new f=old g=new", all: "a b c f g", afterC: "f g",
		},
		{
			name: "a sandbox's key store keeps what is below", change: createAndDelete, options: overlay.Options{KeepBelow: true},
			contents: "a=new b=old c=new d=old f=old g=new", all: "a b c d f g", afterC: "d f g",
		},
		{
			name: "a sandbox's bucket lists only what is below", change: createAndDelete, options: overlay.Options{KeepBelow: true, ListOnlyBelow: true},
			contents: "a=new b=old c=new d=old f=old g=new", all: "b d f", afterC: "d f",
		},
		{
			name: "a rebuild replaces objects",
			change: func(t *testing.T, s *overlay.Store) {
				require.NoError(t, s.Delete(t.Context(), "d"))
				require.NoError(t, s.Create(t.Context(), "d", []byte("new")))
				require.True(t, s.PutIfAbsent("b", []byte("new")))
				require.False(t, s.PutIfAbsent("b", []byte("newer")))
			},
			contents: "b=new d=new f=old", all: "b d f", afterC: "d f",
		},
		{
			name: "a repair links objects until it has copied them", options: overlay.Options{KeepBelow: true},
			change: func(t *testing.T, s *overlay.Store) {
				backup := storeWith("backup", "a", "b", "c", "d", "e")
				for _, key := range []string{"b", "d", "e"} {
					s.Link(key, backup)
				}
				require.NoError(t, s.Delete(t.Context(), "d"))
				require.Equal(t, []string{"b", "e"}, s.OwnKeys("", ""))
			},
			contents: "b=backup d=old e=backup f=old", all: "b d e f", afterC: "d e f",
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			below := storeWith("old", "b", "d", "f")
			s := overlay.New(below, c.options)
			c.change(t, s)
			require.Equal(t, c.contents, contents(t, s))
			require.Equal(t, c.all, listed(t, s, "", ""))
			require.Equal(t, c.afterC, listed(t, s, "", "c"))
			require.Equal(t, "b", listed(t, s, "b", ""))
			require.Equal(t, "b=old d=old f=old", contents(t, below))

			for _, last := range strings.Fields(c.all) { // the runtime panics if a listing goes on after a break
				for key, err := range s.List(t.Context(), "", "") {
					require.NoError(t, err)
					if key == last {
						break
					}
				}
			}
		})
	}
}

func TestCreateOnATakenKey(t *testing.T) {
	s := overlay.New(storeWith("same", "below"), overlay.Options{})
	raw := overlay.Raw{Store: s}
	require.NoError(t, raw.Create(t.Context(), "own", [][]byte{[]byte("sa"), []byte("me")}))
	for _, key := range []string{"below", "own"} {
		require.NoError(t, s.Create(t.Context(), key, []byte("same")))
		require.ErrorIs(t, s.Create(t.Context(), key, []byte("sam")), fs.ErrExist)
		require.ErrorIs(t, raw.Create(t.Context(), key, [][]byte{[]byte("same")}), fs.ErrExist)
	}
}

func TestReadRangeStopsAtTheEnd(t *testing.T) {
	s := overlay.New(blobtest.NewMem(), overlay.Options{})
	s.PutIfAbsent("a", []byte("0123"))
	for offset, want := range []string{"01", "12", "23", "3", "", ""} {
		data, size, err := s.ReadRange(t.Context(), "a", int64(offset), 2)
		require.NoError(t, err)
		require.Equal(t, want, string(data))
		require.EqualValues(t, 4, size)
	}
}

var errDown = errors.New("the store is down")

type failing struct{}

func (failing) ReadRange(context.Context, string, int64, int64) ([]byte, int64, error) {
	return nil, 0, errDown
}

func (failing) List(context.Context, string, string) iter.Seq2[string, error] {
	return func(yield func(string, error) bool) { yield("", errDown) }
}

func TestFailuresBelowAreReturned(t *testing.T) {
	s := overlay.New(failing{}, overlay.Options{})
	require.ErrorIs(t, s.Create(t.Context(), "a", []byte("new")), errDown)
	require.ErrorIs(t, overlay.Raw{Store: s}.Create(t.Context(), "a", nil), errDown)
	require.Empty(t, s.OwnKeys("", ""))

	s.PutIfAbsent("a", []byte("new"))
	var results []error
	for _, err := range s.List(t.Context(), "", "") {
		results = append(results, err)
	}
	require.Equal(t, []error{errDown}, results)
}
