package catalog

import (
	"slices"
	"testing"
)

func TestRedactText(t *testing.T) {
	f := func(raw, want string) {
		t.Helper()
		if got := redactText(raw); got != want {
			t.Errorf("redactText(%q) = %q, want %q", raw, got, want)
		}
	}
	f("rtsp://u:p@cam:554/x?y#z", "rtsp://cam:554")
	f("/cam=rtsp://u:p@cam/x", "/cam=rtsp://cam")
	f("cam:554", "cam:554")
	f("u:p@cam", "cam")
	f("rtsp://u:p/q@cam", "rtsp://***")
	f("rtsp://u:p?q@cam", "rtsp://***")
	f("rtsp://u:p#q@cam", "rtsp://***")
	f("rtsp://u:p@cam/user=a@b", "rtsp://***")
	f("http://cam#header=From: a@b", "http://***")
	f("", "")
}

// One flag value may hold several URLs separated by spaces or commas. Commas within a URL are preserved.
func TestSeveralURLsInOneFlag(t *testing.T) {
	f := func(value string, want ...string) {
		t.Helper()
		var l ListFlag
		if err := l.Set(value); err != nil || !slices.Equal(l, want) {
			t.Errorf("Set(%q) gives %q, %v, want %q", value, l, err, want)
		}
	}
	f("rtsp://a", "rtsp://a")
	f("rtsp://a rtsp://b", "rtsp://a", "rtsp://b")
	f(" rtsp://a   rtsp://b ", "rtsp://a", "rtsp://b")
	f("/x=rtsp://a /y=rtsp://b", "/x=rtsp://a", "/y=rtsp://b")
	f("http://a#header=X-Key: k rtsp://b", "http://a#header=X-Key: k", "rtsp://b")
	f("http://a#header=Referer: http://r/ rtsp://b", "http://a#header=Referer: http://r/", "rtsp://b")
	f("/x=http://a#always,header=Origin:  https://r /y=rtsp://b", "/x=http://a#always,header=Origin:  https://r",
		"/y=rtsp://b")
	f("http://a#header=User-Agent: TV (+http://r/)", "http://a#header=User-Agent: TV (+http://r/)")
	f("", "")
	f("rtsp://a,rtsp://b", "rtsp://a", "rtsp://b")
	f("rtsp://a , http://b, rtsps://c", "rtsp://a", "http://b", "rtsps://c")
	f("rtsp://a#weight=2,max=3,rtsp://b#path=/x", "rtsp://a#weight=2,max=3", "rtsp://b#path=/x")
	f("rtsp://u:a,b@h/x,y,rtsp://u:,@b", "rtsp://u:a,b@h/x,y", "rtsp://u:,@b")
	f("http://a/x,y/,z", "http://a/x,y/,z")
	f("rtsp://a\nrtsp://b\n", "rtsp://a", "rtsp://b")
	f("/x=rtsp://a,/y=rtsp://b", "/x=rtsp://a", "/y=rtsp://b")
	f("/x=rtsp://a/p?u=1,2,rtsp://cam,/y=rtsp://b", "/x=rtsp://a/p?u=1,2,rtsp://cam", "/y=rtsp://b")
	f("/x=rtsp://a#name=Front door,backup=rtsp://b /y=rtsp://c", "/x=rtsp://a#name=Front door,backup=rtsp://b",
		"/y=rtsp://c")
	f("/x=rtsp://a#name=A B,max=2,logo=http://b", "/x=rtsp://a#name=A B,max=2,logo=http://b")
	f("/x=rtsp://a#always, backup=rtsp://b", "/x=rtsp://a#always, backup=rtsp://b")
	f("/x=rtsp://a#name=A /B /y=rtsp://b", "/x=rtsp://a#name=A /B", "/y=rtsp://b")
	for _, between := range []string{" ", ",", "\n"} {
		f("/a b=rtsp://a"+between+"/cam/front door=rtsp://b", "/a b=rtsp://a", "/cam/front door=rtsp://b")
	}
}
