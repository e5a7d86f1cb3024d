package vod

import (
	"context"
	"path"

	"weir/splitter/page"
)

// page is for browsers. They play the file itself, and get of it what they need; or its segments, if they do not know such files.
func (l *Library) playerPage(ctx context.Context, e *catalogEntry) (*response, error) {
	v, err := l.openFirstVariant(ctx, e)
	if err != nil {
		return nil, err
	}
	name := path.Base(e.path)
	header, html := page.VODFile(name, fileName(v.number))
	if !v.Plays {
		header, html = page.VODPlaylist(name, playlistName(v.number), v.Head.Type)
	}
	a := playlistResponse(header.Get("Content-Type"), string(html))
	a.header = header
	return a, nil
}
