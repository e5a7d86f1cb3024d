package protocol

import (
	"strings"
	"testing"
)

func TestParsePushes(t *testing.T) {
	const list = "/a=udp://239.1.1.1:5004#ttl=2,silent,/a=rtmp://h/live/s3cret /b=rtmps://u:s3cret@h:1936/app/k?x=1"
	all, err := ParsePushes(list)
	if err != nil || len(all.UDP) != 1 || len(all.Servers) != 2 || all.Servers[1].Target.String() != "rtmps://h:1936" {
		t.Errorf("got %v, %v", all, err)
	}
	if got, want := RedactPushes(list), "/a=udp://239.1.1.1:5004#ttl=2,silent /a=rtmp://h /b=***"; got != want {
		t.Errorf("redacted to %q, want %q", got, want)
	}
	for entry, want := range map[string]string{
		"/a=rtmpe://h/live/s3cret":                        "must begin with one of udp:// rtp:// rtmp:// rtmps://",
		"/a=rtmp:///s3cret":                               "must be PATH=rtmp://HOST/APP/KEY",
		"/a=rtmp://h/live/s3cret%":                        "not a URL",
		"/=rtmp://h/live/s3cret":                          "must be PATH=URL",
		"/a=rtmp://h/live/k#s3cret":                       "the only option is ca=FILE",
		"/a=rtmps://h/live/s3cret#ca=/no/such/file":       "option ca",
		"/a=rtmp://h/live/s3cret /a=rtmp://h/live/s3cret": "given twice",
		"rtmp://h/live/s3cret":                            "must be PATH=URL",
		"rtmp://h/live/s3cret?a=b":                        "must be PATH=URL",
	} {
		if _, err := ParsePushes(entry); err == nil || !strings.Contains(err.Error(), want) ||
			strings.Contains(err.Error(), "s3cret") {
			t.Errorf("%s: got %v, want %q without the key", entry, err, want)
		}
	}
}
