//go:build e2e

package edge

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"weir/proxy/proxytest"
)

// A push that a reload leaves as it is keeps its state, and with that its connection.
func TestReloadChangesPushes(t *testing.T) {
	const first, second = "rtmp://127.0.0.1:1/live/a", "rtmp://127.0.0.1:1/live/b"
	r, write := newTestReloader(t, "push:\n  /cam: ["+first+", "+second+"]")
	before := r.splitter.Pushes()
	if len(before) != 2 || before[0].ID != "cam-127.0.0.1-1" || before[1].ID != "cam-127.0.0.1-1-2" {
		t.Fatalf("pushes: %+v", before)
	}
	write("push:\n  /cam: [{url: '" + second + "', id: b}, {url: '" + first + "', paused: true}]")
	if done, err := r.reload(); err != nil || len(done.Changed) != 1 || len(done.Restart) > 0 {
		t.Fatalf("reload: %+v, %v", done, err)
	}
	after := r.splitter.Pushes()
	if after[0].ID != "b" || after[0].Streams[0] != before[1].Streams[0] {
		t.Errorf("the unchanged push is %+v, and was %+v", after[0], before[1])
	}
	if !after[1].Paused || len(after[1].Streams) > 0 {
		t.Errorf("the paused push is %+v", after[1])
	}
}

func TestConfigTestRejectsPathsThatCannotExist(t *testing.T) {
	const camera, server = "source: {/cams/a: 'rtsp://127.0.0.1:1/s'}\n", "rtmp://127.0.0.1:1/s3cret/"
	for text, want := range map[string]string{
		camera + "push:\n  /cams/a: [" + server + "1, {url: '" + server + "2'}]":  "is valid",
		camera + "push:\n  /cams/a:\n    - " + server + "1\n    - rtmp:///s3cret": "line 5: -push /cams/a=",
		camera + "push:\n  /cams/a: " + server + "1\n  /cma: " + server + "2":     "line 4: -push /cma=",
		camera + "push:\n  /cams/*: " + server + "*":                              "is valid",
		camera + "push:\n  /live/*: " + server + "*":                              "no source, channel",
		camera + "push:\n  /cams/a: " + server + "1#published-only":               "waits for an encoder",
		"origin: rtsp://127.0.0.1:1\npush:\n  /any: " + server + "1":              "is valid",
		"publish: /live/\npush:\n  /live/*: " + server + "*":                      "anyone may publish",
		"publish: {/live/: {origin: true}}\norigin: rtmp://h":                     "is valid",
		"publish: {/live/: {origin: true}}\norigin: rtsp://h":                     "#origin needs an -origin",
		"publish: {/live/: {origin: true, fallback: /a}}\norigin: rtmp://h":       "origin excludes fallback",
		"publish: '/live/#fallback=/vod/slate'":                                   "the fallback /vod/slate",
		"publish: '/live/#fallback=/vod/slate'\nvod: {/vod/*: 'http://h/*.mp4'}":  "is valid",
		camera + "publish: '/live/#fallback=/cams/a'":                             "is valid",
	} {
		file := filepath.Join(t.TempDir(), "weir.yaml")
		proxytest.Must(t, os.WriteFile(file, []byte(text), 0o600))
		var out strings.Builder
		fmt.Fprint(&out, testConfig(file, nil, &out))
		if got := out.String(); !strings.Contains(got, want) || strings.Contains(got, "s3cret") {
			t.Errorf("%s\ngot %s\nwant %q, without the key", text, got, want)
		}
	}
}
