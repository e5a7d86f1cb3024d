//go:build e2e

package edge

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"weir/cmd/weir/internal/node/replicated"
	"weir/proxy/config/source"
	"weir/proxy/proxytest"
)

func callAPI(n *Node, method, path, body string) *httptest.ResponseRecorder {
	w, r := httptest.NewRecorder(), httptest.NewRequest(method, "/api/v1"+path, strings.NewReader(body))
	r.Header.Set("Content-Type", "application/json")
	n.api.ServeHTTP(w, r)
	return w
}

func TestTimeshiftConfigErrors(t *testing.T) {
	dir, list := "timeshift.dir: "+t.TempDir()+"\n", proxytest.File(t, "list.m3u", nil)
	limited := dir + "m3u: {/tv: {url: " + list + ", max: 2}}\n"
	for text, want := range map[string]string{
		"timeshift: {/tv/: 2h}":                             "line 1: -timeshift /tv/=2h: requires -timeshift.dir",
		"source: {/a: {url: 'rtsp://a/', timeshift: 2h}}":   "requires -timeshift.dir",
		"source: {/a: {url: 'rtsp://a/', timeshift: 0}}":    "",
		"source: {/a: {url: 'rtsp://a/', timeshift: long}}": "timeshift: must be 0, or a duration",
		"origin: rtsp://a/#timeshift=2h":                    "only valid for -source",
		"timeshift.dir: " + list:                            "not a directory",
		dir + "timeshift: 2h":                               "expected PATH=DURATION",
		dir + "timeshift:\n  /a: 1h\n  /b: 7x":              "line 4: -timeshift /b=7x: must be 0, or a duration",
		"timeshift.export: /a=out":                          "requires -timeshift.dir",
		dir + "timeshift.export: /a=":                       "expected PATH=DIRECTORY",
		dir + "timeshift.export: /a=" + list:                "not a directory",
		dir + "timeshift: {/b: 7d, export: /a=out}":         "nothing is recorded there",
		dir + "timeshift: {/a/b: 7d, export: {/a/: out}}":   "",
		dir + "timeshift.disk: 0":                           "1MiB or more",
		dir + "mode: cache":                                 "-timeshift.dir needs splitter",
		limited + "timeshift: /tv/=1h":                      "all channels of the list /tv",
		limited + "timeshift: /=1h":                         "all channels of the list /tv",
		limited + "timeshift: [/=1h, /tv=0, /tv/one=1h]":    "",
	} {
		err := testConfig(proxytest.File(t, "weir.yaml", []byte(text)), nil, new(strings.Builder))
		if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", text, err, want)
		}
	}
}

func TestTimeshiftNeedsDirectoryInAPI(t *testing.T) {
	n, _ := newReloadableNode(t, "")
	w := callAPI(n, http.MethodPut, "/sources/a", `{"url": "rtsp://127.0.0.1:1/", "timeshift": "2h"}`)
	if w.Code != http.StatusBadRequest || !strings.Contains(w.Body.String(), "-timeshift.dir") {
		t.Errorf("%d %s", w.Code, w.Body)
	}
}

// Older releases disable a source with an option that they do not know, but ignore unknown keys.
func TestSharedWindowIsApartFromItsSource(t *testing.T) {
	for target, want := range map[string]string{
		"rtsp://a/?timeshift=1#timeshift=2h":       "rtsp://a/?timeshift=1",
		"rtsp://a/#always, timeshift=2h,name=Door": "rtsp://a/#always,name=Door",
	} {
		rest, window := source.CutTimeshift(target)
		n, _ := newReloadableNode(t, "")
		n.applyShared([]replicated.Entry{{Key: "source /a", Value: rest}})
		n.applyShared([]replicated.Entry{{Key: "source-timeshift /a", Value: window}})
		body := callAPI(n, http.MethodGet, "/sources/a", "").Body.String()
		if rest != want || !strings.Contains(body, `"timeshift":"2h"`) || !strings.Contains(body, `"editable":true`) {
			t.Errorf("%s is shared as %s, and is then %s", target, rest, body)
		}
	}
}
