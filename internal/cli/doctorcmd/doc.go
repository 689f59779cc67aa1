// Package doctorcmd implements wpd doctor. Package doctor examines the store.
package doctorcmd
