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
type names struct {
	uris map[string]string
	read time.Time
}

// locate is the URL of a file of a film; errNoFilm if the name is not that of one.
func (t *Library) locate(ctx context.Context, w *work, name string) (string, error) {
	in := namedIn(name)
	switch {
	case !strings.HasSuffix(name, ".m4s"):
		return "", errNoFilm
	case in == "":
		if n, ok := numberIn(name, ".m4s"); ok && n < len(w.films) {
			return w.films[n], nil
		}
		return "", errNoFilm
	}
	at, err := t.locate(ctx, w, in)
	if err != nil {
		return "", err
	}
	uri, err := t.uri(ctx, w.path+"/"+in, w.path+"/"+name)
	if err != nil {
		return "", err
	}
	return besides(at, uri)
}

// uri is what a playlist calls a file. One that it does not know may be new there.
func (t *Library) uri(ctx context.Context, in, file string) (string, error) {
	get := func(soon bool) (*names, error) {
		return t.named.get(ctx, in, func(ctx context.Context) (*names, int64, error) { return t.names(ctx, in, soon) })
	}
	n, err := get(false)
	if err == nil && n.uris[file] == "" && time.Since(n.read) > time.Second {
		t.named.drop(in, n)
		n, err = get(true)
	}
	if err != nil {
		return "", err
	}
	if uri := n.uris[file]; uri != "" {
		return uri, nil
	}
	return "", errNoFilm
}

// names reads a playlist.
func (t *Library) names(ctx context.Context, at string, soon bool) (*names, int64, error) {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	s := &source{t: t, path: at, named: path.Base(at), soon: soon}
	all, err := asset.ReferencedURIs(ctx, s)
	if wrong := asset.FormatError(""); errors.As(err, &wrong) {
		err = errNoFilm
	}
	if err != nil {
		return nil, 0, err
	}
	n, weight := &names{map[string]string{}, time.Now()}, int64(0)
	for _, uri := range all {
		n.uris[namedName(at, s.mark, uri)] = uri
		weight += int64(len(at) + len(uri) + 100)
	}
	return n, weight, nil
}
