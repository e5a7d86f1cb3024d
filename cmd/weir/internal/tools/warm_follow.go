package tools

import (
	"errors"
	"net/url"
	"strings"

	"weir/proxy"
	"weir/proxy/playlist"
)

// links returns what a playlist leads to, each once and in its order: of a
// multivariant one the media playlists, but those of I-frames, whose segments are the
// others'; of a media playlist the segments, and what they are initialised with. What
// lies on another host is not the edge's and left out; parts and keys are, too.
func playlistLinks(body []byte, parent warmJob) ([]warmJob, error) {
	h, err := playlist.ReadHLS(body)
	if err != nil {
		return nil, err
	}
	l := &linkCollector{parent: parent, seen: map[string]bool{}}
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

// linked collects what a playlist leads to.
type linkCollector struct {
	parent warmJob
	seen   map[string]bool
	found  []warmJob
}

func (l *linkCollector) add(uri string) {
	if uri == "" || l.seen[uri] {
		return
	}
	l.seen[uri] = true
	ref, err := url.Parse(uri)
	if err != nil {
		l.found = append(l.found, warmJob{name: uri, err: err})
		return
	}
	if u := l.parent.url.ResolveReference(ref); strings.EqualFold(u.Host, l.parent.url.Host) {
		l.found = append(l.found, warmJob{name: proxy.Redact(u), url: u, depth: l.parent.depth + 1})
	}
}
