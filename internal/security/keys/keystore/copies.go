package keystore

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd/internal/security/keys"
)

// A copy is recorded below both keys, so that one listing finds all neighbours of a key.
const (
	fromInfix = "/from/"
	toInfix   = "/to/"
)

// othersMax bounds the keys that one search follows.
const othersMax = 1000

var (
	_ keys.Copies = (*Store)(nil)
	_ keys.Copies = (*Cache)(nil)
)

func linkKey(id keys.ID, infix string, other keys.ID) string {
	return copiesPrefix + id.String() + infix + other.String()
}

// mark creates an object whose name says all.
func (o objects) mark(ctx context.Context, key string) error {
	if err := o.create(ctx, key, []byte{'\n'}); !errors.Is(err, errTaken) {
		return err
	}
	return nil
}

func (o objects) markAll(ctx context.Context, names []string) error {
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(parallel)
	for _, name := range names {
		g.Go(func() error { return o.mark(ctx, name) })
	}
	return g.Wait()
}

// RecordCopy implements keys.Copies.
func (s *Store) RecordCopy(ctx context.Context, id keys.ID, sources []keys.ID) error {
	var names []string
	for _, source := range sources {
		names = append(names, linkKey(id, fromInfix, source), linkKey(source, toInfix, id))
	}
	return s.markAll(ctx, names)
}

// links returns the keys whose entries were copied under a key, and those under which its own were.
func (o objects) links(ctx context.Context, id keys.ID) (from, to []keys.ID, _ error) {
	own := copiesPrefix + id.String()
	for name, err := range o.bucket.List(ctx, own+"/", "") {
		if err != nil {
			return nil, nil, o.failure(ctx, err)
		}
		if other, err := keys.ParseID(strings.TrimPrefix(name, own+fromInfix)); err == nil {
			from = append(from, other)
		}
		if other, err := keys.ParseID(strings.TrimPrefix(name, own+toInfix)); err == nil {
			to = append(to, other)
		}
	}
	return from, to, nil
}

// Sources implements keys.Copies.
func (s *Store) Sources(ctx context.Context, id keys.ID) ([]keys.ID, error) {
	from, _, err := s.links(ctx, id)
	return from, err
}

// OtherKeys implements keys.Copies. The nearest keys come first.
func (s *Store) OtherKeys(ctx context.Context, id keys.ID, known ...keys.ID) (others []keys.Other, _ error) {
	var queue []keys.ID
	seen := make(map[keys.ID]bool)
	add := func(ids ...keys.ID) {
		for _, id := range ids {
			if !seen[id] {
				seen[id] = true
				queue = append(queue, id)
			}
		}
	}
	add(id)
	add(known...)
	for next := 0; next < len(queue); {
		if next == othersMax {
			return others, fmt.Errorf("more than %d keys are connected by restores and forks", othersMax)
		}
		batch := queue[next:min(len(queue), next+parallel, othersMax)]
		next += len(batch)
		visited, err := s.visit(ctx, batch)
		if err != nil {
			return others, err
		}
		for _, v := range visited {
			add(v.neighbours...)
			if v.ID != id && v.State != StateErased {
				others = append(others, keys.Other{ID: v.ID, Log: v.Log, Foreign: v.State == StateMissing})
			}
		}
	}
	return others, nil
}

type visitedKey struct {
	KeyInfo
	neighbours []keys.ID
}

func (s *Store) visit(ctx context.Context, ids []keys.ID) ([]visitedKey, error) {
	all := make([]visitedKey, len(ids))
	g, ctx := errgroup.WithContext(ctx)
	for i, id := range ids {
		g.Go(func() (err error) {
			all[i].KeyInfo, err = s.Describe(ctx, id)
			return err
		})
		g.Go(func() error {
			from, to, err := s.links(ctx, id)
			all[i].neighbours = slices.Concat(from, to)
			return err
		})
	}
	return all, g.Wait()
}

// unlink takes an erased key out of the searches that begin at its sources, unless it leads to further keys.
// Otherwise a log that is forked and erased every day would make each search longer.
func (o objects) unlink(ctx context.Context, id keys.ID) error {
	from, to, err := o.links(ctx, id)
	if err != nil || len(to) > 0 {
		return err
	}
	for _, source := range from {
		if err := o.delete(ctx, linkKey(source, toInfix, id)); err != nil {
			return err
		}
	}
	return nil
}

// copyLinks adds the records of copies that a backup of the key store lacks.
func (s *Store) copyLinks(ctx context.Context, target objects) error {
	there := make(map[string]bool)
	for name, err := range target.bucket.List(ctx, copiesPrefix, "") {
		if err != nil {
			return target.failure(ctx, err)
		}
		there[name] = true
	}
	var lacking []string
	for name, err := range s.bucket.List(ctx, copiesPrefix, "") {
		if err != nil {
			return s.failure(ctx, err)
		}
		if !there[name] {
			lacking = append(lacking, name)
		}
	}
	return target.markAll(ctx, lacking)
}

// RecordCopy implements keys.Copies. It is for a key that Create has just returned.
func (c *Cache) RecordCopy(ctx context.Context, id keys.ID, sources []keys.ID) error {
	s, locked := c.Store()
	if locked != nil {
		return locked
	}
	return s.RecordCopy(ctx, id, sources)
}

// Sources implements keys.Copies.
func (c *Cache) Sources(ctx context.Context, id keys.ID) ([]keys.ID, error) {
	s, locked := c.Store()
	if locked != nil {
		return nil, locked
	}
	return s.Sources(ctx, id)
}

// OtherKeys implements keys.Copies.
func (c *Cache) OtherKeys(ctx context.Context, id keys.ID, known ...keys.ID) ([]keys.Other, error) {
	s, locked := c.Store()
	if locked != nil {
		return nil, locked
	}
	return s.OtherKeys(ctx, id, known...)
}
