package dash

import (
	"context"
	"path"
	"strings"

	"weir/splitter/internal/format/hls"
)

// A Ladder produces the live DASH of an hls.Ladder. A Period starts whenever a rendition fails, returns or changes. It
// is safe for concurrent use.
type Ladder struct {
	source *hls.Ladder
	query  string
	mpd    presentation
}

// NewLadder is New for a ladder.
func NewLadder(from *hls.Ladder, query string) *Ladder { return &Ladder{source: from, query: query} }

// Get is Muxer.Get.
func (l *Ladder) Get(ctx context.Context, name string) (*hls.Response, error) {
	all, err := l.source.Wait(ctx)
	if err != nil {
		return nil, err
	}
	id, _ := parseFileName(name)
	for _, m := range all {
		if m.ID() == id {
			return New(m, l.query).Get(ctx, name)
		}
	}
	return nil, hls.ErrNotFound
}

// Substitute is Muxer.Substitute, from the rendition that the name has.
func (l *Ladder) Substitute(ctx context.Context, name string) (*hls.Response, error) {
	all, err := l.source.Wait(ctx)
	if err != nil {
		return nil, err
	}
	for _, m := range all {
		if mux := New(m, l.query); strings.HasSuffix(name, mux.fileSuffix(path.Ext(name))) {
			return mux.Substitute(ctx, name)
		}
	}
	return nil, hls.ErrNotFound
}

// Manifest is Muxer.Manifest.
func (l *Ladder) Manifest(ctx context.Context) (*hls.Response, error) {
	members, err := l.source.Wait(ctx)
	if err != nil {
		return nil, err
	}
	return l.mpd.manifest(ctx, members, l.query)
}

// FinalManifest is Muxer.FinalManifest.
func (l *Ladder) FinalManifest(ctx context.Context) (*hls.Response, error) {
	members, err := l.source.Wait(ctx)
	if err != nil {
		return nil, err
	}
	return l.mpd.finalManifest(ctx, members, l.query)
}
