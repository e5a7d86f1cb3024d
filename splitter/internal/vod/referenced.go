package vod

import (
	"context"
	"errors"
	"path"
	"strings"
	"time"

	"weir/splitter/internal/vod/asset/hlsfile"
	"weir/splitter/internal/vod/asset/index"
)

// The files that an origin's HLS playlist references get names in the asset's directory, so that the cache treats them
// as part of the asset. A request for such a name is resolved by reading the playlist. An edge therefore serves only
// what the playlist references, and nothing else from its server.

// A playlistURIMap maps the local names of the files that a playlist references to their URIs in the playlist.
type playlistURIMap struct {
	uris    map[string]string
	fetched time.Time
}

// resolveFile returns the origin URL of one of an asset's files, or errNoAsset if name does not denote one.
func (l *Library) resolveFile(ctx context.Context, e *catalogEntry, name string) (string, error) {
	in := parentPlaylistName(name)
	switch {
	case !strings.HasSuffix(name, ".m4s"):
		return "", errNoAsset
	case in == "":
		n, ok := parseVariantName(name, ".m4s")
		if ok && n < len(e.urls) {
			return e.urls[n], nil
		}
		isSidecar := n >= maxVariants && n-maxVariants < len(e.subtitles)
		if ok && isSidecar {
			return e.sidecarURLs()[n-maxVariants], nil
		}
		return "", errNoAsset
	}
	at, err := l.resolveFile(ctx, e, in)
	if err != nil {
		return "", err
	}
	uri, err := l.lookupURI(ctx, e.path+"/"+in, e.path+"/"+name)
	if err != nil {
		return "", err
	}
	return resolveSameOrigin(at, uri)
}

// lookupURI returns the URI by which an origin's playlist references a file, given the file's name in the edge's cache.
// in is the playlist's path. If the name is unknown, lookupURI reloads the playlist, at most once per second.
func (l *Library) lookupURI(ctx context.Context, in, file string) (string, error) {
	get := func(mustRevalidate bool) (*playlistURIMap, error) {
		return l.uriTables.Get(ctx, in, func(ctx context.Context) (*playlistURIMap, int64, error) {
			return l.loadURITable(ctx, in, mustRevalidate)
		})
	}
	n, err := get(false)
	if err == nil && n.uris[file] == "" && time.Since(n.fetched) > time.Second {
		l.uriTables.RemoveIf(in, n)
		n, err = get(true)
	}
	if err != nil {
		return "", err
	}
	if uri := n.uris[file]; uri != "" {
		return uri, nil
	}
	return "", errNoAsset
}

// loadURITable reads an origin's HLS playlist, and returns its playlistURIMap and the size of that map in bytes.
func (l *Library) loadURITable(ctx context.Context, at string, mustRevalidate bool) (*playlistURIMap, int64, error) {
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	s := &cachedFile{library: l, path: at, uri: path.Base(at), mustRevalidate: mustRevalidate}
	all, err := hlsfile.ReferencedURIs(ctx, s)
	if cause := index.FormatError(""); errors.As(err, &cause) {
		err = errNoAsset
	}
	if err != nil {
		return nil, 0, err
	}
	n, size := &playlistURIMap{map[string]string{}, time.Now()}, int64(0)
	for _, uri := range all {
		n.uris[referencedName(at, s.validator, uri)] = uri
		size += int64(len(at) + len(uri) + 100)
	}
	return n, size, nil
}
