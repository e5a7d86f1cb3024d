//go:build e2e

package api

import "testing"

func TestPreviewHasNoActiveContent(t *testing.T) {
	for contentType, isKept := range map[string]bool{
		`video/mp4; codecs="avc1,ac-3"`: true, "application/x-mpegURL; charset=utf-8": true, "": false,
		"text/html": false, "text/javascript": false, "video/a+xml": false, "video/mp4; a=b, text/html": false,
	} {
		if got := mediaType(contentType); (got == contentType) != isKept {
			t.Errorf("%q becomes %q", contentType, got)
		}
	}
}
