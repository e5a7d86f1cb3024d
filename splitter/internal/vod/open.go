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
	"weir/splitter/internal/vod/asset/index"
)

const (
	minIndexCacheSize  = 64 << 20  // bytes; a quarter of the memory budget is added
	minOpenLimit       = 128 << 20 // bytes; half of the memory budget, if that is more
	recordingCacheSize = 64 << 20
	packetCacheSize    = 64 << 20
	uriCacheSize       = 16 << 20
	readTimeout        = 25 * time.Second // for opening an asset, or reading a segment for RTSP
)

// A parsedAsset is a parsed asset with the versions of the files that it was read from.
type parsedAsset struct {
	variantRef
	asset    *index.Asset
	versions fileVersions // of the source file and the playlists that it references
	opened   time.Time
}

// A variantRef identifies one variant of a catalog entry.
type variantRef struct {
	path    string // of the source file in the cache
	url     string // of the source file at the origin
	origin  string // see mount.origin
	variant int    // index in the file's multivariant playlist

	plan *index.Plan // nil for the segments that the file has on its own
}

// cacheKey returns the variant's key in the index cache.
func (v *variantRef) cacheKey() string {
	if v.plan != nil {
		return v.path + " plan " + v.plan.ID
	}
	return fmt.Sprint(v.path, " ", v.variant)
}

// An unplayableError is a defect of a source file. Its text is safe to show to viewers.
type unplayableError struct{ index.FormatError }

// variantRef returns the variant that a number in a URL denotes. number%maxVariants selects one of the entry's source
// files, and number/maxVariants selects a variant in that file's multivariant playlist.
func (e *catalogEntry) variantRef(number int) (*variantRef, error) {
	file := number % maxVariants
	if file >= len(e.urls) {
		return nil, errNoSegment
	}
	return &variantRef{e.path + "/" + fileName(file), e.urls[file], e.origin, number / maxVariants, nil}, nil
}

// open returns a variant of an entry, and its source file. With revalidate, it checks that the file has not been
// replaced, which reaches the origin at most once per playlistTTL.
func (l *Library) open(
	ctx context.Context, e *catalogEntry, variant int, revalidate bool,
) (*parsedAsset, *cachedFile, error) {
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
			if e.folder != "" {
				l.earlierVersion(ctx, ref, o.asset.Version, o)
			}
			l.evict(o)
			return l.open(ctx, e, variant, false)
		} else if err != nil {
			return nil, nil, err
		}
	}
	canConvert := l.Converter.IsEnabled() && len(e.urls) == 1 // a ladder has the audio of another file
	if err := checkPlayable(o.asset); err != nil && !canConvert {
		return nil, nil, err
	}
	l.warn(e.path, l.warningsOf(o.asset)...)
	return o, l.fileOf(o), nil
}

// earlierVersion returns a version of a local asset from before its file changed, or nil. If the index cache lacks it,
// it stores keep, which may be nil. The segments of that version can be read for as long as the file has only grown.
func (l *Library) earlierVersion(ctx context.Context, v *variantRef, version string, keep *parsedAsset) *parsedAsset {
	o, _ := l.assets.Get(ctx, v.cacheKey()+" "+version, func(context.Context) (*parsedAsset, int64, error) {
		if keep == nil {
			return nil, 0, errNoSegment
		}
		return keep, keep.asset.Weight, nil
	})
	return o
}

// evict drops the cached index of an asset whose file was replaced at the origin, and the cached URI maps of its
// playlists.
func (l *Library) evict(o *parsedAsset) {
	l.assets.RemoveIf(o.cacheKey(), o)
	for path := range o.versions {
		l.uriTables.Remove(path)
	}
}

// revalidate returns errChanged if one of an asset's files was replaced. A file that has become unreadable counts as
// replaced, so that reopening it reports the reason.
func (l *Library) revalidate(ctx context.Context, o *parsedAsset) error {
	if o.asset.IsIncomplete && time.Since(o.opened) > playlistTTL {
		return errChanged
	}
	for path, version := range o.versions {
		file := &cachedFile{library: l, path: path, fileVersion: version, mustRevalidate: true}
		_, err := file.Range(ctx, 0, 1)
		if cause := index.FormatError(""); errors.As(err, &cause) || errors.Is(err, errNoAsset) && path != o.path {
			return errChanged
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// getAsset returns an asset from the index cache, opening it if necessary.
func (l *Library) getAsset(ctx context.Context, v *variantRef) (*parsedAsset, error) {
	return l.assets.Get(ctx, v.cacheKey(), func(ctx context.Context) (*parsedAsset, int64, error) {
		return l.loadAsset(ctx, v)
	})
}

// fileOf returns a reader for the version of the source file that o was parsed from.
func (l *Library) fileOf(o *parsedAsset) *cachedFile {
	// versions is cloned because the reader may add entries to it.
	return &cachedFile{
		library: l, path: o.path, url: o.url, fileVersion: o.versions[o.path], versions: maps.Clone(o.versions),
		hlsSegments: l.hlsSegmentsOf(o),
	}
}

// loadAsset opens an asset within the memory limit, and returns the size of its index.
func (l *Library) loadAsset(ctx context.Context, v *variantRef) (*parsedAsset, int64, error) {
	var file *cachedFile
	var a *index.Asset
	err := l.limiter.do(ctx, v.origin, func(memory *memoryReservation) (err error) {
		ctx, cancel := context.WithTimeout(ctx, readTimeout)
		defer cancel()
		file = &cachedFile{library: l, path: v.path, url: v.url, versions: fileVersions{}, memory: memory}
		if v.plan != nil {
			a, err = asset.OpenWithPlan(ctx, file, v.plan)
		} else {
			a, err = asset.OpenVariant(ctx, file, v.variant)
		}
		if memory.used > memory.held { // the asset has left out the rendition that lacked memory
			return errNeedMemory
		}
		return err
	})
	if cause := index.FormatError(""); errors.As(err, &cause) {
		err = &unplayableError{cause}
	}
	if errors.Is(err, index.ErrNotFound) {
		err = errNoSegment
	}
	if err != nil {
		return nil, 0, err
	}
	file.versions[file.path] = file.fileVersion
	return &parsedAsset{*v, l.intern(v.cacheKey(), a), file.versions, time.Now()}, a.Weight, nil
}

// intern returns an earlier copy of asset a if one with the same version is still in memory, and a otherwise. An asset
// is reopened after an eviction or a re-upload, and a second copy of its index would take megabytes.
func (l *Library) intern(name string, a *index.Asset) *index.Asset {
	if ref, ok := l.inUse.Load(name); ok {
		if old := ref.(weak.Pointer[index.Asset]).Value(); old != nil && old.IsSame(a) {
			return old
		}
	}
	ref := weak.Make(a)
	l.inUse.Store(name, ref)
	runtime.AddCleanup(a, func(name string) { l.inUse.CompareAndDelete(name, ref) }, name)
	return a
}
