package vod

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"runtime"
	"time"
	"weak"

	"weir/splitter/internal/vod/asset"
)

const (
	minIndexCacheSize  = 64 << 20  // bytes; a quarter of the memory budget is added
	minOpenLimit       = 128 << 20 // bytes; half of the memory budget, if that is more
	recordingCacheSize = 64 << 20
	pieceRoom          = 64 << 20
	nameRoom           = 16 << 20
	patience           = 25 * time.Second // for an origin, until a film is open
)

// An opened is a film that is open.
type opened struct {
	which
	film  *asset.Asset
	lists editions // of its own file, and of the playlists that it names
}

// A which says which film is meant of a work.
type which struct {
	path    string // of its file, as the cache has it
	url     string // of that at its origin
	origin  string // see mount.origin
	variant int    // of those that the file stands for
}

// name is what the film has on its shelf.
func (w *which) name() string { return fmt.Sprint(w.path, " ", w.variant) }

// An unplayable is an error that viewers are told of.
type unplayable struct{ asset.FormatError }

// which is the film that has a number. Those of one file are maxVariants apart.
func (w *work) which(number int) (*which, error) {
	file := number % maxVariants
	if file >= len(w.films) {
		return nil, errNoPiece
	}
	return &which{w.path + "/" + fileName(file), w.films[file], w.origin, number / maxVariants}, nil
}

// open returns a variant of a work. Fresh says that it is to be
// looked whether the film is still that one: its origin is asked once in keepLists.
func (t *Library) open(ctx context.Context, w *work, variant int, fresh bool) (*opened, *source, error) {
	which, err := w.which(variant)
	if err != nil {
		return nil, nil, err
	}
	o, err := t.take(ctx, which)
	if err != nil {
		return nil, nil, err
	}
	if fresh {
		if err := t.check(ctx, o); errors.Is(err, errChanged) {
			t.forget(o)
			return t.open(ctx, w, variant, false)
		} else if err != nil {
			return nil, nil, err
		}
	}
	return o, t.source(o), nil
}

// forget drops a film that has changed, and what its playlists named.
func (t *Library) forget(o *opened) {
	t.films.drop(o.name(), o)
	for path := range o.lists {
		t.named.remove(path)
	}
}

// check asks whether a film is still as it was. One that is broken by now is another one: opening it tells what is wrong.
func (t *Library) check(ctx context.Context, o *opened) error {
	for path, e := range o.lists {
		s := &source{t: t, path: path, edition: e, soon: true}
		_, err := s.Range(ctx, 0, 1)
		if wrong := asset.FormatError(""); errors.As(err, &wrong) || errors.Is(err, errNoFilm) && path != o.path {
			return errChanged
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// take returns a film that is open, or opens it.
func (t *Library) take(ctx context.Context, w *which) (*opened, error) {
	return t.films.get(ctx, w.name(), func(ctx context.Context) (*opened, int64, error) { return t.read(ctx, w) })
}

// source reads the version of a film that is open.
func (t *Library) source(o *opened) *source {
	return &source{t: t, path: o.path, url: o.url, edition: o.lists[o.path], lists: maps.Clone(o.lists)} // which it may add to
}

// read opens a film.
func (t *Library) read(ctx context.Context, w *which) (*opened, int64, error) {
	var s *source
	var f *asset.Asset
	err := t.limiter.do(ctx, w.origin, func(memory *reservation) (err error) {
		ctx, cancel := context.WithTimeout(ctx, patience)
		defer cancel()
		s = &source{t: t, path: w.path, url: w.url, lists: editions{}, memory: memory}
		f, err = asset.OpenVariant(ctx, s, w.variant)
		return err
	})
	if wrong := asset.FormatError(""); errors.As(err, &wrong) {
		err = &unplayable{wrong}
	}
	if errors.Is(err, asset.ErrNotFound) {
		err = errNoPiece
	}
	if err != nil {
		return nil, 0, err
	}
	s.lists[s.path] = s.edition
	return &opened{*w, t.shared(w.name(), f), s.lists}, f.Weight, nil
}

// shared returns the film that somebody watches already, if it is the same: the shelf may have had no room for it any more, or
// its file was stored anew. A second copy of its tables would take megabytes.
func (t *Library) shared(name string, f *asset.Asset) *asset.Asset {
	if held, ok := t.held.Load(name); ok {
		if old := held.(weak.Pointer[asset.Asset]).Value(); old != nil && old.Version == f.Version {
			return old
		}
	}
	held := weak.Make(f)
	t.held.Store(name, held)
	runtime.AddCleanup(f, func(name string) { t.held.CompareAndDelete(name, held) }, name)
	return f
}
