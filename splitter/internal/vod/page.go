package vod

import (
	"context"
	"path"

	"weir/splitter/page"
)

// page is for browsers. They play the file itself, and get of it what they need; or its segments, if they do not know such files.
func (t *Library) page(ctx context.Context, w *work) (*answer, error) {
	v, err := t.first(ctx, w)
	if err != nil {
		return nil, err
	}
	name := path.Base(w.path)
	header, html := page.VODFile(name, fileName(v.number))
	if !v.Plays {
		header, html = page.VODPlaylist(name, playlistName(v.number), v.Head.Type)
	}
	a := listed(header.Get("Content-Type"), string(html))
	a.field = header
	return a, nil
}
