package web

import (
	"net/http/httptest"
	"strconv"
	"strings"
	"testing"
)

func TestThumbnailsAreBounded(t *testing.T) {
	c, keyframe := newThumbnails(), make([]byte, maxThumbnailBytes/4)
	for i := range 12 {
		c.Put(strconv.Itoa(i/2), Thumbnail{MP4: keyframe})
	}
	if got := strings.Join(c.byPath.Keys(), ""); got != "2345" || c.size != maxThumbnailBytes {
		t.Errorf("the thumbnails %s are kept, in %d bytes", got, c.size)
	}
}

func TestPosters(t *testing.T) {
	posters, err := ParsePosters("/live/=router.go /live/b=wall.go")
	for stream, want := range map[string]string{"/live/a": "router.go", "/live/b/c": "wall.go", "/lively": ""} {
		if got := posters.of(stream); got != want {
			t.Errorf("%s has the poster %q, want %q (%v)", stream, got, want, err)
		}
	}
	for _, list := range []string{"router.go", "live=router.go", "/live=", "/live=missing.jpg", "/live=."} {
		if _, err := ParsePosters(list); err == nil {
			t.Errorf("%s is accepted", list)
		}
	}
}

func FuzzParseEmbedSites(f *testing.F) {
	for _, list := range []string{"https://a.example, *.b.example:8443", "a; script-src *", "'none'", "*"} {
		f.Add(list)
	}
	f.Fuzz(func(t *testing.T, list string) {
		if sites, _ := ParseEmbedSites(list); strings.ContainsAny(strings.Join(sites, ""), ";,'\r\n ") {
			t.Errorf("%q could change the rest of the policy", sites)
		}
	})
}

// The earlier route wins, whether it has an extension, a prefix or a whole name.
func TestRoutesKeepOrder(t *testing.T) {
	var s Router
	s.Handle(Route{Suffix: "/clip.ts"}, Route{Suffix: ".ts"}, Route{Prefix: "/weir_"}, Route{Suffix: "/"})
	for name, want := range map[string]string{
		"/clip.ts": "/clip.ts .ts ", "/weir_1.ts": ".ts /weir_ ", "/ü.ts": ".ts ", "/": "/ ", "/Weir_1": "",
	} {
		got := ""
		for _, r := range s.routes {
			if r.match(name, false) != "" {
				got += r.Suffix + r.Prefix + " "
			}
		}
		if got != want {
			t.Errorf("%s matches %q, want %q", name, got, want)
		}
	}
}

func TestExpiredLinkDoesNotLeaveTheURLToAStream(t *testing.T) {
	for target, want := range map[string]bool{"/a.m3u8": true, "/a.m3u8?md5=x": false, "/a.flv?token=x": false} {
		w := nextHandlerWriter{request: httptest.NewRequest("GET", target, nil)}
		if got := w.mayBeStream(410); got != want || !w.mayBeStream(404) {
			t.Errorf("%s: got %v", target, got)
		}
	}
}
