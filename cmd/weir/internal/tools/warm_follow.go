package tools

import (
	"errors"
	"net/url"
	"strings"

	"weir/proxy"
	"weir/proxy/playlist"
)

// playlistLinks returns the URLs in an HLS playlist, in order and without duplicates. For a multivariant playlist these
// are the media playlists, except I-frame playlists, which reuse other segments. For a media playlist they are the
// segments and init segments. Parts, keys and URLs on other hosts are skipped.
func playlistLinks(body []byte, parent warmJob) ([]warmJob, error) {
	h, err := playlist.ReadHLS(body)
	if err != nil {
		return nil, err
	}
	l := &playlistURLCollector{parent: parent, seen: map[string]bool{}}
	if h.Multivariant {
		if parent.depth > 0 {
			return nil, errors.New("a multivariant playlist lists another")
		}
		for _, v := range h.Variants {
			if !v.IFrames {
				l.add(v.URI)
			}
		}
		return l.found, nil
	}
	l.parent.depth = 1
	for _, s := range h.Segments {
		if s.Init >= 0 {
			l.add(h.Inits[s.Init].URI)
		}
		l.add(s.URI)
	}
	return l.found, nil
}

// A playlistURLCollector gathers the distinct URLs of one playlist.
type playlistURLCollector struct {
	parent warmJob
	seen   map[string]bool
	found  []warmJob
}

func (c *playlistURLCollector) add(uri string) {
	if uri == "" || c.seen[uri] {
		return
	}
	c.seen[uri] = true
	ref, err := url.Parse(uri)
	if err != nil {
		c.found = append(c.found, warmJob{name: uri, err: err})
		return
	}
	if u := c.parent.url.ResolveReference(ref); strings.EqualFold(u.Host, c.parent.url.Host) {
		c.found = append(c.found, warmJob{name: proxy.Redact(u), url: u, depth: c.parent.depth + 1})
	}
}
