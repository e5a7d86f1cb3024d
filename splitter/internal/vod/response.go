package vod

import (
	"bytes"
	"io"
	"maps"
	"net/http"
	"strconv"
	"time"
)

// A generatedHTTPResponse is an HTTP response that the library generates in place of an origin.
type generatedHTTPResponse struct {
	status      int
	contentType string
	body        []byte
	segment     *segmentBody  // replaces body if not nil; it can be sent only once
	maxAge      time.Duration // 0 means no-cache
	etag        string        // without quotes; empty for none
	header      http.Header
}

// Cache lifetimes of responses. Segment names contain the asset's version, so a segment never changes.
const (
	playlistTTL           = time.Minute
	incompletePlaylistTTL = time.Second
	localPlaylistTTL      = time.Second // checking a local file for changes is cheap
	segmentTTL            = 365 * 24 * time.Hour
)

func errorResponse(code int, text string) *generatedHTTPResponse {
	return &generatedHTTPResponse{
		status: code, contentType: "text/plain; charset=utf-8", body: []byte(text + "\n"), maxAge: time.Second,
		header: http.Header{"X-Content-Type-Options": {"nosniff"}}, // as in http.Error, so that browsers get a page
	}
}

// toHTTP returns the response to req, which is 304 Not Modified if its If-None-Match header matches.
func (r *generatedHTTPResponse) toHTTP(req *http.Request) *http.Response {
	cacheControl := "no-cache"
	if r.maxAge > 0 {
		cacheControl = "public, max-age=" + strconv.Itoa(int(r.maxAge/time.Second))
	}
	h := http.Header{
		"Content-Type": {r.contentType}, "Cache-Control": {cacheControl},
		"Date": {time.Now().UTC().Format(http.TimeFormat)},
	}
	maps.Copy(h, r.header)
	res := &http.Response{
		StatusCode: r.status, Proto: "HTTP/1.1", ProtoMajor: 1, ProtoMinor: 1, Header: h,
		Body: http.NoBody, Request: req,
	}
	if r.etag != "" {
		h.Set("Etag", `"`+r.etag+`"`)
		if req.Header.Get("If-None-Match") == h.Get("Etag") {
			res.StatusCode = http.StatusNotModified
			res.Status = "304 Not Modified"
			return res
		}
	}
	res.Status = strconv.Itoa(r.status) + " " + http.StatusText(r.status)
	body, size := io.NopCloser(bytes.NewReader(r.body)), len(r.body)
	if r.segment != nil {
		body, size = r.segment, r.segment.size()
	}
	res.ContentLength = int64(size)
	h.Set("Content-Length", strconv.Itoa(size))
	if req.Method != http.MethodHead {
		res.Body = body
	}
	return res
}
