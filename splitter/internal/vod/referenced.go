package vod

import (
	"context"
	"errors"
	"path"
	"strings"
	"time"

	"weir/splitter/internal/vod/asset"
)

// A playlist names files, which have names of the film's folder here, so that the cache keeps them as pieces of it. Whoever is
// asked for one reads the playlist to find out which it is: so an edge gives what a playlist names, and nothing else of its
// server.

// names are the URIs of a playlist, by what the files are called here.
type uriTable struct {
	uris    map[string]string
	fetched time.Time
}

// locate is the URL of a file of a film; errNoFilm if the name is not that of one.
func (l *Library) resolveFile(ctx context.Context, e *catalogEntry, name string) (string, error) {
	in := parentPlaylistName(name)
	switch {
	case !strings.HasSuffix(name, ".m4s"):
		return "", errNoAsset
	case in == "":
		if n, ok := parseVariantName(name, ".m4s"); ok && n < len(e.urls) {
			return e.urls[n], nil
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

// uri is what a playlist calls a file. One that it does not know may be new there.
func (l *Library) lookupURI(ctx context.Context, in, file string) (string, error) {
	get := func(mustRevalidate bool) (*uriTable, error) {
		return l.uriTables.get(ctx, in, func(ctx context.Context) (*uriTable, int64, error) { return l.loadURITable(ctx, in, mustRevalidate) })
	}
	n, err := get(false)
	if err == nil && n.uris[file] == "" && time.Since(n.fetched) > time.Second {
		l.uriTables.removeIf(in, n)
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

// names reads a playlist.
func (l *Library) loadURITable(ctx context.Context, at string, mustRevalidate bool) (*uriTable, int64, error) {
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	s := &cachedFile{library: l, path: at, uri: path.Base(at), mustRevalidate: mustRevalidate}
	all, err := asset.ReferencedURIs(ctx, s)
	if cause := asset.FormatError(""); errors.As(err, &cause) {
		err = errNoAsset
	}
	if err != nil {
		return nil, 0, err
	}
	n, size := &uriTable{map[string]string{}, time.Now()}, int64(0)
	for _, uri := range all {
		n.uris[referencedName(at, s.validator, uri)] = uri
		size += int64(len(at) + len(uri) + 100)
	}
	return n, size, nil
}
