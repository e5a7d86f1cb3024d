package vod

import (
	"context"
	"path"

	"weir/splitter/page"
)

// playerPage returns the HTML player. It plays the source file by range requests if browsers support its container, and
// HLS otherwise.
func (l *Library) playerPage(ctx context.Context, e *catalogEntry) (*generatedHTTPResponse, error) {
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
