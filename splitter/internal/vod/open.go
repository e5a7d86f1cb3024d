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
	packetCacheSize    = 64 << 20
	uriCacheSize       = 16 << 20
	readTimeout        = 25 * time.Second // for an origin, until a film is open
)

// An opened is a film that is open.
type openAsset struct {
	variantRef
	asset    *asset.Asset
	versions fileVersions // of its own file, and of the playlists that it names
}

// A which says which film is meant of a work.
type variantRef struct {
	path    string // of its file, as the cache has it
	url     string // of that at its origin
	origin  string // see mount.origin
	variant int    // of those that the file stands for
}

// name is what the film has on its shelf.
func (v *variantRef) cacheKey() string { return fmt.Sprint(v.path, " ", v.variant) }

// An unplayable is an error that viewers are told of.
type unplayableError struct{ asset.FormatError }

// which is the film that has a number. Those of one file are maxVariants apart.
func (e *catalogEntry) variantRef(number int) (*variantRef, error) {
	file := number % maxVariants
	if file >= len(e.urls) {
		return nil, errNoSegment
	}
	return &variantRef{e.path + "/" + fileName(file), e.urls[file], e.origin, number / maxVariants}, nil
}

// open returns a variant of a work. Fresh says that it is to be
// looked whether the film is still that one: its origin is asked once in keepLists.
func (l *Library) open(ctx context.Context, e *catalogEntry, variant int, revalidate bool) (*openAsset, *cachedFile, error) {
	ref, err := e.variantRef(variant)
	if err != nil {
		return nil, nil, err
	}
	o, err := l.getAsset(ctx, ref)
	if err != nil {
		return nil, nil, err
	}
	if revalidate {
		if err := l.revalidate(ctx, o); errors.Is(err, errChanged) {
			l.evict(o)
			return l.open(ctx, e, variant, false)
		} else if err != nil {
			return nil, nil, err
		}
	}
	return o, l.fileOf(o), nil
}

// forget drops a film that has changed, and what its playlists named.
func (l *Library) evict(o *openAsset) {
	l.assets.removeIf(o.cacheKey(), o)
	for path := range o.versions {
		l.uriTables.remove(path)
	}
}

// check asks whether a film is still as it was. One that is broken by now is another one: opening it tells what is wrong.
func (l *Library) revalidate(ctx context.Context, o *openAsset) error {
	for path, e := range o.versions {
		s := &cachedFile{library: l, path: path, fileVersion: e, mustRevalidate: true}
		_, err := s.Range(ctx, 0, 1)
		if cause := asset.FormatError(""); errors.As(err, &cause) || errors.Is(err, errNoAsset) && path != o.path {
			return errChanged
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// take returns a film that is open, or opens it.
func (l *Library) getAsset(ctx context.Context, v *variantRef) (*openAsset, error) {
	return l.assets.get(ctx, v.cacheKey(), func(ctx context.Context) (*openAsset, int64, error) { return l.loadAsset(ctx, v) })
}

// source reads the version of a film that is open.
func (l *Library) fileOf(o *openAsset) *cachedFile {
	return &cachedFile{library: l, path: o.path, url: o.url, fileVersion: o.versions[o.path], versions: maps.Clone(o.versions)} // which it may add to
}

// read opens a film.
func (l *Library) loadAsset(ctx context.Context, v *variantRef) (*openAsset, int64, error) {
	var s *cachedFile
	var f *asset.Asset
	err := l.limiter.do(ctx, v.origin, func(memory *reservation) (err error) {
		ctx, cancel := context.WithTimeout(ctx, readTimeout)
		defer cancel()
		s = &cachedFile{library: l, path: v.path, url: v.url, versions: fileVersions{}, memory: memory}
		f, err = asset.OpenVariant(ctx, s, v.variant)
		return err
	})
	if cause := asset.FormatError(""); errors.As(err, &cause) {
		err = &unplayableError{cause}
	}
	if errors.Is(err, asset.ErrNotFound) {
		err = errNoSegment
	}
	if err != nil {
		return nil, 0, err
	}
	s.versions[s.path] = s.fileVersion
	return &openAsset{*v, l.intern(v.cacheKey(), f), s.versions}, f.Weight, nil
}

// shared returns the film that somebody watches already, if it is the same: the shelf may have had no room for it any more, or
// its file was stored anew. A second copy of its tables would take megabytes.
func (l *Library) intern(name string, f *asset.Asset) *asset.Asset {
	if held, ok := l.inUse.Load(name); ok {
		if old := held.(weak.Pointer[asset.Asset]).Value(); old != nil && old.Version == f.Version {
			return old
		}
	}
	held := weak.Make(f)
	l.inUse.Store(name, held)
	runtime.AddCleanup(f, func(name string) { l.inUse.CompareAndDelete(name, held) }, name)
	return f
}
