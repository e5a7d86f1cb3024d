package s3

import (
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy/proxytest"
)

// A store has one object. It responds to the requests for others with an error, and while it is locked, to all.
type store struct {
	status   int
	code     string
	isLocked bool
	probes   int
}

func (s *store) send(req *http.Request) (*http.Response, error) {
	if req.Method == http.MethodHead {
		s.probes++
	}
	if req.URL.Path == "/b/good.ts" && !s.isLocked {
		return &http.Response{StatusCode: http.StatusOK, Body: http.NoBody}, nil
	}
	body := io.NopCloser(strings.NewReader("<Error><Code>" + s.code + "</Code></Error>"))
	return &http.Response{StatusCode: s.status, Header: http.Header{}, Body: body}, nil
}

func TestBucketThatRejectsEverything(t *testing.T) {
	// N in a name stands for a number. hasServed says that the bucket has worked until then.
	f := func(s store, hasServed bool, names string, want bool) {
		synctest.Test(t, func(t *testing.T) {
			base := &url.URL{Scheme: "http", Host: "s3.test", Path: "/b", User: url.UserPassword("k", "s")}
			b, err := New(base, "auto")
			proxytest.Must(t, err)
			get := func(s *store, name string) {
				signed, err := b.Sign(&http.Request{Method: http.MethodGet, URL: base.JoinPath(name)}, nil)
				proxytest.Must(t, err)
				_, err = b.Do(signed, nil, s.send)
				proxytest.Must(t, err)
			}
			if hasServed {
				get(&store{}, "good.ts")
			}
			for i := range 20 {
				for name := range strings.FieldsSeq(names) {
					get(&s, strings.Replace(name, "N", fmt.Sprint(i), 1))
				}
				<-time.After(time.Second)
			}
			r := b.Rejection()
			if (r != nil) != want || want && !strings.Contains(r.Error(), s.code) || s.probes > 2 {
				t.Errorf("%+v, %s: the rejection is %v", s, names, r)
			}
			get(&store{}, "good.ts")
			if r := b.Rejection(); r != nil {
				t.Errorf("after a success: %v", r)
			}
		})
	}
	f(store{status: 401, code: "Unauthorized", isLocked: true}, false, "i.m3u8", true)
	f(store{status: 400, code: "IllegalLocationConstraintException", isLocked: true}, false, "i.m3u8", true)
	f(store{status: 400, code: "InvalidURI"}, true, "N.ts", false)
	f(store{status: 404, code: "NoSuchKey"}, false, "N.ts", false)

	locked := store{status: 403, code: "AccessDenied", isLocked: true}
	unlisted := store{status: 403, code: "AccessDenied"}
	f(locked, false, "N/i.m3u8", true)
	f(locked, true, "i.m3u8", true)
	f(unlisted, false, "a.m3u8 b.m3u8 c.m3u8 d.m3u8 e.m3u8", false)
	f(unlisted, false, "N.mp4 N.php N/i.m3u8", false)
	f(unlisted, true, "N/i.m3u8", false)
}
