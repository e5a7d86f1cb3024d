package vod

import (
	"io"
	"net/http"

	"weir/proxy"
	"weir/splitter/internal/format/hlsts"
)

// tsPlaylist returns the playlist called source, with MPEG-TS segments.
func (l *Library) tsPlaylist(req *http.Request, e *catalogEntry, source string) (*generatedHTTPResponse, error) {
	res, err := l.respond(req, e, source)
	if err != nil || res.status != http.StatusOK {
		return res, err
	}
	text, warning, err := hlsts.Playlist(res.body)
	if err != nil {
		return errorResponse(http.StatusUnsupportedMediaType, proxy.Refused(err).Detail), nil
	}
	l.warn(e.path, warning)
	res.body, res.etag = text, hashOf(text)
	return res, nil
}

// tsSegment returns an MPEG-TS segment, which may be cached for as long as the one that it is made of.
func (l *Library) tsSegment(req *http.Request, e *catalogEntry, s hlsts.Segment) (*generatedHTTPResponse, error) {
	var res *generatedHTTPResponse
	ts, err := s.Convert(func(name string) (b []byte, err error) {
		if res, err = l.mediaResponse(req, e, name); err != nil {
			return nil, err
		}
		if res.segment == nil {
			return res.body, nil
		}
		b = make([]byte, res.segment.size())
		_, err = io.ReadFull(res.segment, b)
		return b, err
	})
	if err != nil {
		return nil, err
	}
	res.contentType, res.body, res.segment = hlsts.SegmentType, ts, nil
	return res, nil
}
