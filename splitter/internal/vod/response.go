package vod

import (
	"bytes"
	"io"
	"net/http"
	"strconv"
	"time"
)

// An answer is what an origin would say.
type answer struct {
	code  int
	kind  string // media type
	body  []byte
	keeps time.Duration // 0: caches ask again each time
	tag   string        // what is the same as long as the body is; "" for none
	field http.Header
}

// How long caches keep answers. What has a version in its name never changes.
const (
	keepLists = time.Minute
	keepMedia = 365 * 24 * time.Hour
)

func refusal(code int, text string) *answer {
	return &answer{code: code, kind: "text/plain; charset=utf-8", body: []byte(text + "\n"), keeps: time.Second}
}

// response is the answer to a request, or that it is what the asker has.
func (a *answer) response(req *http.Request) *http.Response {
	keeps := "no-cache"
	if a.keeps > 0 {
		keeps = "public, max-age=" + strconv.Itoa(int(a.keeps/time.Second))
	}
	h := http.Header{"Content-Type": {a.kind}, "Cache-Control": {keeps}, "Date": {time.Now().UTC().Format(http.TimeFormat)}}
	for name, values := range a.field {
		h[name] = values
	}
	res := &http.Response{StatusCode: a.code, Proto: "HTTP/1.1", ProtoMajor: 1, ProtoMinor: 1, Header: h, Body: http.NoBody, Request: req}
	if a.tag != "" {
		h.Set("Etag", `"`+a.tag+`"`)
		if req.Header.Get("If-None-Match") == h.Get("Etag") {
			res.StatusCode = http.StatusNotModified
			res.Status = "304 Not Modified"
			return res
		}
	}
	res.Status = strconv.Itoa(a.code) + " " + http.StatusText(a.code)
	res.ContentLength = int64(len(a.body))
	h.Set("Content-Length", strconv.Itoa(len(a.body)))
	if req.Method != http.MethodHead {
		res.Body = io.NopCloser(bytes.NewReader(a.body))
	}
	return res
}
