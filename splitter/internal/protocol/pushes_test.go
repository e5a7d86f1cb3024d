package protocol

import (
	"strings"
	"testing"
)

func TestParsePushes(t *testing.T) {
	const list = "/a=udp://239.1.1.1:5004#ttl=2,silent,/a=rtmp://h/live/s3cret /b=rtmps://u:s3cret@h:1936/app/k?x=1"
	all, err := ParsePushes(list)
	if err != nil || len(all) != 3 || all[2].Target.String() != "rtmps://h:1936" {
		t.Errorf("got %v, %v", all, err)
	}
	if got, want := RedactPushes(list), "/a=udp://239.1.1.1:5004#ttl=2,silent /a=rtmp://h /b=***"; got != want {
		t.Errorf("redacted to %q, want %q", got, want)
	}
	for entry, want := range map[string]string{
		"/a=rtmpe://h/live/s3cret":                            "must begin with one of rtp:// udp:// rtmp:// rtmps://",
		"/a=rtmp:///s3cret":                                   "must be PATH=rtmp://HOST/APP/KEY",
		"/a=rtmp://h/live/s3cret%":                            "not a URL",
		"/=rtmp://h/live/s3cret":                              "must be PATH=URL",
		"/a=rtmp://h/live/k#s3cret":                           "unknown option; use audio",
		"/a=rtmps://h/live/s3cret#ca=/no/such/file":           "ca: ",
		"/a=rtmp://h/live/s3cret /a=rtmp://h/live/s3cret":     "given twice",
		"/a=h/live/s3cret":                                    "must begin with one of",
		"/a=rtmp://h/live/s3cret#id=a/b":                      "an ID has",
		"/a=rtmp://h/a/s3cret#id=x /b=rtmp://h/b/s3cret#id=x": "another push has the ID x",
		"/a=udp://239.1.1.1:5004 /b=rtp://239.1.1.1:5004":     "/a is already pushed to this address",
		"/a*=rtmp://h/s3cret/*":                               "whole last element",
		"/a/*=rtmp://h/live/s3cret":                           "needs a * in the URL",
		"/a/*=rtmp://*.example/live/s3cret":                   "part of the host",
		"rtmp://h/live/s3cret":                                "must be PATH=URL",
		"rtmp://h/live/s3cret?a=b":                            "must be PATH=URL",
	} {
		if _, err := ParsePushes(entry); err == nil || !strings.Contains(err.Error(), want) ||
			strings.Contains(err.Error(), "s3cret") {
			t.Errorf("%s: got %v, want %q without the key", entry, err, want)
		}
	}
}

func FuzzParsePushes(f *testing.F) {
	f.Add("/a/*=rtmp://h/live/*#id=x,paused /b=udp://239.1.1.1:5004#published-only,ttl=2")
	f.Fuzz(func(t *testing.T, list string) {
		if strings.Contains(list, "ca=") { // names a file to read
			t.Skip()
		}
		rules, _ := ParsePushes(list)
		ids := map[string]bool{}
		for _, r := range rules {
			if ids[r.ID] || r.Target == nil {
				t.Errorf("accepted %+v", r)
			}
			ids[r.ID] = true
		}
	})
}

func TestParseUDPPushes(t *testing.T) {
	f := func(s, want string) {
		t.Helper()
		all, err := ParsePushes(s)
		if want == "" && err != nil || want != "" && (err == nil || !strings.Contains(err.Error(), want)) {
			t.Errorf("ParsePushes(%q): %v, %v, want %q", s, all, err, want)
		}
	}
	f("", "")
	f("/live/cam=udp://239.1.1.1:5004", "")
	f("/live/cam=udp://@239.1.1.1:5004#ttl=15,interface=eth1,rate=8Mbit/s,name=Front%20door,silent", "")
	f("/live/cam=rtp://10.0.0.9:5004#plain", "")
	f("/live/cam=udp://10.0.0.255:5004#broadcast", "")
	f("/live/cam=udp://255.255.255.255:5004", "#broadcast")
	f("/live/cam=udp://239.1.1.1:5004#broadcast", "is a multicast group")
	f("/live/cam=udp://239.0.0.1:5004", "switches")
	f("/live/cam=udp://239.1.1.1:5004#plain", "plain requires rtp")
	f("/live/cam=rtp://239.1.1.1:5005", "even")
	f("/live/cam=rtp://239.1.1.1:65534#plain", "at most 65472")
	f("/live/cam=rtp://239.1.1.1:5004#ttl=0", "TTL 0")
	f("/live/cam=rtp://239.1.1.1:5004#loud", "loud: unknown option")
	f("/live/cam=ftp://239.1.1.1:5004", "must begin with one of")
	f("/live/cam=udp://example.com:5004", "IPv4")
	f("udp://239.1.1.1:5004", "must be PATH=")
	f("/a=udp://239.1.1.1:5004 /b=udp://239.1.1.1:5004", "/a is already pushed")
	if all, err := ParsePushes("/a=udp://239.1.1.1:5004#ttl=2,rate=1M,/b=rtp://239.1.1.2:5004"); err != nil ||
		len(all) != 2 || all[1].Path != "/b" {
		t.Errorf("%+v, %v", all, err)
	}
}
