package search

import (
	"fmt"
	"net/http"
	"testing"
)

func TestClassification(t *testing.T) {
	for _, c := range []struct {
		method string // of RTSP; empty for HTTP
		status int
		header http.Header
		want   Verdict
	}{
		{"DESCRIBE", 200, nil, Served}, {"DESCRIBE", 302, nil, Served}, {"DESCRIBE", 404, nil, Lacks},
		{"DESCRIBE", 400, nil, Lacks}, {"SETUP", 400, nil, Full}, {"SETUP", 453, nil, Full}, {"PLAY", 503, nil, Full},
		{"DESCRIBE", 401, nil, Refuses}, {"SETUP", 461, nil, Refuses}, {"DESCRIBE", 500, nil, Broken},
		{"", 206, nil, Served}, {"", 304, nil, Served}, {"", 410, nil, Lacks}, {"", 429, nil, Full},
		{"", 400, nil, Refuses}, {"", 403, nil, Refuses}, {"", 501, nil, Refuses}, {"", 502, nil, Broken},
		{"", 500, http.Header{"Server": {"mediamtx"}}, Full},
		{"", 403, http.Header{"Server": {"Icecast 2.4.4"}}, Full},
		{"", 403, http.Header{"X-Amz-Request-Id": {"1"}}, Lacks},
	} {
		got := OfRTSP(c.method, c.status, 0)
		if c.method == "" {
			got = OfHTTP(&http.Response{StatusCode: c.status, Header: c.header})
		}
		if got.Verdict != c.want || (got.Err != nil) != (c.want == Broken) {
			t.Errorf("%s %d %v: %+v, want verdict %d", c.method, c.status, c.header, got, c.want)
		}
	}
}

func TestWithoutNumber(t *testing.T) {
	for name, want := range map[string]string{
		"/hls/cam2-17.ts": "/hls/cam2-.ts", "/2024/7.m4s": "/2024/.m4s", "/1/init.mp4": "/1/init.mp4",
		"/a/v1_seg12_x.mp4": "/a/v1_seg_x.mp4", "/": "/",
	} {
		if before, after := CutNumber(name); before+after != want {
			t.Errorf("%s becomes %s%s, want %s", name, before, after, want)
		}
	}
}

type idlePool struct{ Pool }

func (idlePool) RecordMiss(string) {}

func TestIndexIsBounded(t *testing.T) {
	x := NewIndex()
	note := func(path, origin string, v Verdict) {
		s := x.New(Resource{Kind: Stream, Path: path}, nil)
		s.Pool = idlePool{}
		s.Note(origin, Answer{Verdict: v})
	}
	for i := range maxLocations + 1 {
		note(fmt.Sprint("/s", i), "a", Served)
	}
	for i := range 2 * maxLocations {
		note(fmt.Sprint("/invented", i), "a", Lacks)
	}
	for i := range 2 * maxNames {
		note("/s1", fmt.Sprint("has", i), Served)
		note("/s1", fmt.Sprint("lacks", i), Lacks)
	}
	if x.served.Len() != maxLocations || x.missing.Len() != maxMissing {
		t.Errorf("%d served and %d missing entries", x.served.Len(), x.missing.Len())
	}
	if l := x.locate(Resource{Kind: Stream, Path: "/s1"}); len(l.holders) != maxNames || len(l.lacking) != maxNames {
		t.Errorf("%d holders and %d lacking origins", len(l.holders), len(l.lacking))
	}
	if l := x.locate(Resource{Kind: Stream, Path: "/s2"}); l.last != "a" {
		t.Error("invented names have evicted a stream")
	}
}
