package vod

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"weir/proxy"
	"weir/proxy/proxytest"
)

func TestObjectStoreBehindAProxy(t *testing.T) {
	store := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch r.RequestURI {
		case "http://store.invalid/a%2Bb.mp4", "http://store.invalid/a%2Bb.en.srt", "http://store.invalid/c+d.mp4":
			w.Header().Set("Age", "7200")
		case "http://store.invalid/busy.mp4":
			w.Header().Set("Retry-After", "7")
			w.WriteHeader(http.StatusTooManyRequests)
		default:
			w.Header().Set("Content-Type", "application/xml")
			w.WriteHeader(http.StatusForbidden)
		}
	}))
	defer store.Close()
	t.Setenv("HTTP_PROXY", store.URL)
	t.Setenv("http_proxy", store.URL)
	l, err := New(Options{Mounts: []string{"/*=http://store.invalid/*.mp4#proxy,subtitles=en"}}, nil,
		proxytest.Logger(t))
	proxytest.Must(t, err)
	get := func(name string, file int) error {
		res, err := l.RoundTrip(newCacheRequest(t.Context(), name+"/"+fileName(file)))
		proxytest.Must(t, err)
		defer res.Body.Close()
		if res.Header["Age"] != nil {
			t.Errorf("%s keeps its Age", name)
		}
		_, err = new(cachedFile).checkResponse(res, 0)
		return err
	}
	proxytest.Must(t, get("/a+b", 0))
	proxytest.Must(t, get("/a+b", maxVariants))
	proxytest.Must(t, get("/c+d", 0))
	if err := get("/missing", 0); !errors.Is(err, errNoAsset) {
		t.Errorf("a missing key: %v", err)
	}
	if r := proxy.Refused(get("/busy", 0)); r.Reason != proxy.OriginDown || r.RetryAfter != 7*time.Second {
		t.Errorf("429: %v, retry after %v", r, r.RetryAfter)
	}
}

func TestSecretWithASlashIsNotPrinted(t *testing.T) {
	for _, secret := range []string{"/Secr3t", "12/Secr3t", "a/Secr3t"} {
		o := Options{Mounts: []string{"/*=http://KEY:" + secret + "@store.invalid/films/*.mp4#s3=auto"}}
		if err := o.Validate(); !errors.Is(err, errUserinfo) || strings.Contains(err.Error(), "Secr3t") {
			t.Errorf("%s: %v", secret, err)
		}
	}
}

// RoundTrip is Fetch without options, so that a library can be the transport of a client.
func (l *Library) RoundTrip(req *http.Request) (*http.Response, error) {
	return l.Fetch(req, proxy.FetchOptions{})
}
