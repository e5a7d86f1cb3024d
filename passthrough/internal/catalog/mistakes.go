package catalog

import (
	"errors"
	"regexp"
)

// commonMistakes are the targets of a source for which the parser's own error would name the wrong cause. No error
// quotes the target, which may have a password.
var commonMistakes = []struct {
	pattern *regexp.Regexp
	message string
}{
	{
		regexp.MustCompile(`^(ffmpeg|exec):[^@]*(://|$)`), // go2rtc's; with credentials after it, it is a user name
		"Weir does not transcode or run commands; remove the entry, or let ffmpeg publish to a -publish path",
	},
	{regexp.MustCompile(`^publisher$`), "a path that an encoder publishes to belongs in -publish"}, // MediaMTX's
	{
		regexp.MustCompile(`(?i)^(file://)?(\.*|[\w-]+)(/[^#]*)?\.(mp4|m4v|mov|mkv|webm|flv|ts)(#|$)`),
		"a media file is not a live source; serve it with -vod, and loop it with -channel",
	},
	{regexp.MustCompile(`^\.\.?/`), "an SDP file needs an absolute path, and a folder of videos belongs in -vod"},
	{
		// In rtsp://admin:12/ab@host, the user name and the start of the password are a valid host and port. A path may
		// contain @ too, so this takes a common user name in place of the host, or an IPv4 address after the @.
		regexp.MustCompile(`(?i)^(rtsp|rtmp|http)s?://((admin|administrator|root|user|viewer):\d*[/?][^#]*@|` +
			`[\w-]+:\d*[/?][^#=]*@\d+(\.\d+){3}([:/?#]|$))`),
		"the password seems to contain / or ?; write them as %2F and %3F, or an @ in the path as %40",
	},
}

// findCommonMistake returns an error if target is one of commonMistakes.
func findCommonMistake(target string) error {
	for _, m := range commonMistakes {
		if m.pattern.MatchString(target) {
			return errors.New(m.message)
		}
	}
	return nil
}
