package purge

import (
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"reflect"
	"strings"
	"testing"
	"time"
)

// A fakeStore records the calls that it receives.
type fakeStore struct {
	purges  []Order
	objects []CachedObjectStatus
	prefix  string
	limit   int
}

func (s *fakeStore) Purge(p Order) int {
	s.purges = append(s.purges, p)
	return 2
}

func (s *fakeStore) Look(prefix string, limit int) ([]CachedObjectStatus, bool) {
	s.prefix, s.limit = prefix, limit
	return s.objects, len(s.objects) > 0
}

// request sends one request to a new handler. It returns the response and the purges that reached the store, without
// their times, and checks that the same purges were broadcast.
func request(t *testing.T, method, target, body string) (res *http.Response, response string, entries []Order) {
	t.Helper()
	s := &fakeStore{}
	var broadcast []Order
	h := NewHandler(s, func(p Order) { broadcast = append(broadcast, p) })
	w, start := httptest.NewRecorder(), time.Now()
	h.ServeHTTP(w, httptest.NewRequest(method, target, strings.NewReader(body)))
	if !reflect.DeepEqual(broadcast, s.purges) {
		t.Errorf("%s %s %s: broadcast %v, purged %v", method, target, body, broadcast, s.purges)
	}
	for _, p := range s.purges {
		if p.At.Before(start) {
			t.Errorf("%s %s: purged what is older than %v", method, target, p.At)
		}
		p.At = time.Time{}
		entries = append(entries, p)
	}
	return w.Result(), w.Body.String(), entries
}

func TestHandlerPurges(t *testing.T) {
	f := func(method, target, body string, want ...Order) {
		t.Helper()
		res, response, got := request(t, method, target, body)
		if res.StatusCode != http.StatusOK || !reflect.DeepEqual(got, want) {
			t.Errorf("%s %s %s: %d %s, purged %+v, want %+v", method, target, body, res.StatusCode, response, got, want)
		}
		var n struct{ Purged int }
		if err := json.Unmarshal([]byte(response), &n); err != nil || n.Purged != 2*len(want) {
			t.Errorf("%s %s %s: response %s", method, target, body, response)
		}
	}
	f("POST", "/purge", `{"url":"/live/a.m3u8"}`, Order{URL: "/live/a.m3u8"})
	f("POST", "/purge", ` {"prefix":"/live/","soft":true}`, Order{Prefix: "/live/", Soft: true})
	f("POST", "/purge", `{"tag":"title-7"}`, Order{Tag: "title-7"})
	f("POST", "/purge", `{"urls":["/a","/b"],"soft":true}`, Order{URL: "/a", Soft: true}, Order{URL: "/b", Soft: true})
	f("POST", "/purge", `url=/a&url=/b%3Fx%3D1`, Order{URL: "/a"}, Order{URL: "/b?x=1"})
	f("POST", "/purge?soft=true", `tag=x`, Order{Tag: "x", Soft: true})
	f("POST", "/purge?prefix=/", "", Order{Prefix: "/"})
	f("PURGE", "/purge?url=/a", "", Order{URL: "/a"})

	// URLs are normalized like viewers' requests, ignoring the scheme and host.
	f("PURGE", "/purge?url=https://cdn.example/live//./a.ts%3Fb%3D2%26a%3D1%23top", "",
		Order{URL: "/live/a.ts?b=2&a=1"})
	f("PURGE", "/purge?url=http://cdn.example", "", Order{URL: "/"})
	f("POST", "/purge", `{"url":"/a%20b/%C3%A9.ts"}`, Order{URL: "/a b/é.ts"})
	f("POST", "/purge", `{"url":"/folder/"}`, Order{URL: "/folder/"})
	f("POST", "/purge", `{"url":"/why%3F/a.ts?x"}`, Order{URL: "/why%3F/a.ts?x"})
	f("POST", "/purge", `{"prefix":"/why%3F/"}`, Order{Prefix: "/why%3F/"})
	f("POST", "/purge", `{"prefix":"http://cdn.example/live/seg"}`, Order{Prefix: "/live/seg"})
}

func TestHandlerRejectsBadRequests(t *testing.T) {
	f := func(method, target, body string, code int, want string) {
		t.Helper()
		res, response, entries := request(t, method, target, body)
		if res.StatusCode != code || !strings.Contains(response, want) || len(entries) > 0 {
			t.Errorf("%s %s %.80s: %d %s, purged %v, want %d %s", method, target, body, res.StatusCode, response,
				entries, code, want)
		}
	}
	bad := http.StatusBadRequest
	f("POST", "/purge", "", bad, "one of url, urls, prefix and tag")
	f("POST", "/purge", `{"url":"/a","tag":"b"}`, bad, "one of")
	f("POST", "/purge?prefix=/a", `{"url":"/a"}`, bad, "one of")
	f("POST", "/purge", `{"url":"/a","sofft":true}`, bad, "sofft")
	f("POST", "/purge", `{"url":"/a"} {"url":"/b"}`, bad, "after the JSON object")
	f("POST", "/purge", `{"url":`, bad, "invalid request")
	f("POST", "/purge", `url=/a&sofft=1`, bad, `unknown parameter "sofft"`)
	f("POST", "/purge", `prefix=/a&prefix=/b`, bad, "twice")
	f("POST", "/purge", `url=/a&soft=maybe`, bad, "soft must be true or false")
	f("POST", "/purge", `url=%zz`, bad, "invalid request")
	f("POST", "/purge", `{"url":"live/a.ts"}`, bad, "begins with /")
	f("POST", "/purge", `{"url":"-soft"}`, bad, "begins with /")
	f("POST", "/purge", `{"url":"rtsp://cdn.example/cam"}`, bad, "http or https")
	f("POST", "/purge", `{"url":"/live/../secret"}`, bad, "invalid path")
	f("POST", "/purge", `{"url":"/a%5cb"}`, bad, "invalid path")
	f("POST", "/purge", `{"prefix":"/live/?a=1"}`, bad, "no query")
	f("POST", "/purge", `{"tag":"a b"}`, bad, "a tag has")
	f("POST", "/purge", `{"tag":"`+strings.Repeat("t", 257)+`"}`, bad, "a tag has")
	f("POST", "/purge", `{"urls":["/a","b"]}`, bad, "begins with /") // the valid URL is not purged either
	f("POST", "/purge", strings.Repeat("url=/a&", 1001), bad, "at most 1000 URLs")
	f("POST", "/purge", strings.Repeat("x", 64<<10+1), http.StatusRequestEntityTooLarge, "at most 65536 bytes")
	f("GET", "/purge?url=/a", "", http.StatusMethodNotAllowed, "")
	f("DELETE", "/purge?url=/a", "", http.StatusMethodNotAllowed, "")
	f("GET", "/nothing", "", http.StatusNotFound, "")
}

func TestHandlerListParameters(t *testing.T) {
	f := func(target string, code int, prefix string, limit int, want string) {
		t.Helper()
		s := &fakeStore{}
		w := httptest.NewRecorder()
		NewHandler(s, func(Order) {}).ServeHTTP(w, httptest.NewRequest("GET", target, nil))
		if got := w.Body.String(); w.Code != code || s.prefix != prefix || s.limit != limit ||
			!strings.Contains(got, want) {
			t.Errorf("%s: %d %q, looked for %d of %q, want %d %q, %d of %q", target, w.Code, got, s.limit, s.prefix,
				code, want, limit, prefix)
		}
	}
	f("/objects", 200, "/", 100, `{"objects":[],"more":false}`)
	f("/objects?prefix=/live/&limit=10000", 200, "/live/", 10000, `[]`)
	f("/objects?prefix=http://cdn.example/a%2520b", 200, "/a b", 100, `[]`)
	f("/objects?limit=10001", 400, "", 0, "from 1 to 10000")
	f("/objects?limit=0", 400, "", 0, "from 1 to 10000")
	f("/objects?limit=x", 400, "", 0, "from 1 to 10000")
	f("/objects?prefix=live", 400, "", 0, "begins with /")
	f("/", 200, "", 0, "weir purge")
}

func TestHandlerListsObjects(t *testing.T) {
	s := &fakeStore{objects: []CachedObjectStatus{{
		Key: "/a?b=1&c=2", Status: 200, Type: "video/mp2t", Size: -1, Memory: 5, Fresh: -0.5, Tags: []string{"x"},
	}}}
	w := httptest.NewRecorder()
	NewHandler(s, func(Order) {}).ServeHTTP(w, httptest.NewRequest("GET", "/objects", nil))
	got, err := io.ReadAll(w.Result().Body)
	want := `{"objects":[{"key":"/a?b=1&c=2","status":200,"type":"video/mp2t","tags":["x"],"size_bytes":-1,` +
		`"memory_bytes":5,"disk_bytes":0,"age_s":0,"fresh_s":-0.5}],"more":true}` + "\n"
	if err != nil || string(got) != want || w.Header().Get("Content-Type") != "application/json" {
		t.Errorf("%s %v, want %s", got, err, want)
	}
}

// Any accepted request yields purges of exactly one kind, with canonical paths.
func FuzzParseRequest(f *testing.F) {
	f.Add("soft=1", `{"url":"/a?b=c"}`)
	f.Add("url=http://x/a%252fb", "")
	f.Add("", "prefix=/a/&soft=0")
	f.Add("tag=t", "")
	f.Fuzz(func(t *testing.T, query, body string) {
		purges, err := parseRequest(query, []byte(body))
		if err != nil {
			return
		}
		for _, p := range purges {
			path := p.path()
			if (p.Tag == "") == (path == "") || p.Prefix != "" && p.URL != "" || path != "" && path[0] != '/' {
				t.Fatalf("%q %q: %+v", query, body, p)
			}
			if p.Tag == "" && (strings.Contains(path, "//") || strings.Contains(path, "/../")) {
				t.Fatalf("%q %q: %+v is not canonical", query, body, p)
			}
		}
	})
}
