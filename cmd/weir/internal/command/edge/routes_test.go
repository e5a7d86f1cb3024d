//go:build e2e

package edge

import (
	"strings"
	"testing"
)

func TestRoutesWithTwinInVersion1AreGone(t *testing.T) {
	n, _ := newReloadableNode(t, "")
	for _, route := range []string{
		"GET /config", "POST /config/reload", "GET /log/level", "PUT /log/level", "GET /splitter/picture/a",
		"GET /sources", "PUT /sources/a", "PUT /origins/drain/a", "GET /admission/drain", "PUT /admission/drain",
		"POST /cache/purge", "GET /cache/objects",
	} {
		method, target, _ := strings.Cut(route, " ")
		wantResponse(t, callAdmin(n, method, target, ""), 404, "page not found")
	}
	wantResponse(t, callAdmin(n, "PUT", "/admission/bans/192.0.2.1", ""), 405, "")
	for _, target := range []string{"/admission/viewers", "/admission/bans", "/admission/streams", "/origins/list"} {
		wantResponse(t, callAdmin(n, "GET", target, ""), 200, "")
	}
}

func TestCacheOperationsValidateRequests(t *testing.T) {
	n, _ := newReloadableNode(t, "")
	f := func(body string, code int, want string) {
		t.Helper()
		wantResponse(t, callAdmin(n, "POST", "/api/v1/cache/purge", body), code, want)
	}
	f(` {"prefix":"/live/","soft":true}`, 200, `{"purged":0}`)
	f(`{}`, 400, "one of url, urls, prefix and tag")
	f(`{"url":"/a","sofft":true}`, 400, "sofft")
	f(`{"url":"/a","soft":"maybe"}`, 400, "soft must be")
	f(`{"url":"/a"} {"url":"/b"}`, 400, "JSON object")
	f(`{"url":`, 400, "JSON object")
	f(strings.Repeat("x", 64<<10+1), 413, "at most 65536 bytes")
	wantResponse(t, callAdmin(n, "GET", "/api/v1/cache/purge", ""), 405, "")
	wantResponse(t, callAdmin(n, "GET", "/api/v1/cache/objects", ""), 200, `"items":[]`)
	wantResponse(t, callAdmin(n, "GET", "/api/v1/cache/objects?prefix=live", ""), 400, "begins with /")
	for _, limit := range []string{"0", "10001", "x"} {
		wantResponse(t, callAdmin(n, "GET", "/api/v1/cache/objects?limit="+limit, ""), 400, "from 1 to 10000")
	}
}
