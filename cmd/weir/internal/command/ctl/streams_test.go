package ctl

import (
	"encoding/json"
	"strings"
	"testing"

	"weir/proxy/proxytest"
)

func TestStreamsTable(t *testing.T) {
	var live, watched []listedStream
	proxytest.Must(t, json.Unmarshal([]byte(`[
		{"path": "/a", "state": "idle"},
		{"path": "/b", "state": "live", "viewers": 1, "in_bits_per_second": 2500000, "warnings": ["no keyframe"],
			"tracks": [{"codec": "H.264", "width": 640, "height": 360}, {"codec": "AAC"}]},
		{"path": "/c", "state": "failed", "reason": "not_found", "last_error": "404"}]`), &live))
	proxytest.Must(t, json.Unmarshal([]byte(`[
		{"path": "/b", "viewers": 1}, {"path": "/b/(publisher)", "viewers": 1}, {"path": "/vod", "viewers": 2}]`), &watched))
	l := newStreamList(live, watched, 0)
	proxytest.Must(t, json.Unmarshal([]byte(`[
		{"id": "x", "path": "/b", "server": "rtmp://h", "state": "failed", "last_error": "refused"}]`), &l.Pushes))
	table := l.table()
	for i, want := range []string{
		"/vod|2|-|-|-|-|-", "/b|1|live|H.264, AAC|640x360|2.5 Mbit/s|-",
		"/a|0|idle|", "/c|0|failed: not found|-|-|-|-|-|-|404",
	} {
		if got := strings.Join(table.Rows[i], "|"); !strings.HasPrefix(got, want) {
			t.Errorf("row %q, want %q", got, want)
		}
	}
	if want := "4 streams\n/b: no keyframe\n/b: push x to rtmp://h: failed: refused"; table.Footer != want {
		t.Errorf("footer %q, want %q", table.Footer, want)
	}
}

func TestStreamsTableNamesPackagers(t *testing.T) {
	var live []listedStream
	proxytest.Must(t, json.Unmarshal([]byte(`[
		{"path": "/a", "packager": "edge1", "spares": ["edge2", "edge3"]},
		{"path": "/b"},
		{"path": "/c", "packager": "edge2"}]`), &live))
	l := newStreamList(live, nil, 0)
	const want = "3 streams\n/a: packaged by edge1, spare at edge2 and edge3\n/c: packaged by edge2, no spare"
	if got := l.table().Footer; got != want {
		t.Errorf("footer %q, want %q", got, want)
	}
	l.Streams[0].Spares[0] = "\x1b[2J"
	if got := l.table().Footer; strings.Contains(got, "\x1b") {
		t.Errorf("footer %q has a control character", got)
	}
}
