package protocol

import (
	"maps"
	"net/url"
	"testing"

	"weir/proxy/monitor/stream"
)

func TestPlaybackURLs(t *testing.T) {
	f := func(listeners []url.URL, tracks []stream.Track, want map[string]string) {
		t.Helper()
		got := PlaybackURLs(listeners, stream.Key{Path: "/a b", Query: "x=1&y=2"}, tracks)
		if !maps.Equal(got, want) {
			t.Errorf("got %v\nwant %v", got, want)
		}
	}
	f([]url.URL{
		{Scheme: "rtsp", Host: "h:1"}, {Scheme: "rtsps", Host: "h:2"}, {Scheme: "rtmps", Host: "h:3"},
		{Scheme: "srt", Host: "h:4"}, {Scheme: "webrtc", Host: "h:5"},
	}, nil, map[string]string{
		"rtsp": "rtsp://h:1/a%20b?x=1&y=2", "rtmp": "rtmps://h:3/a%20b?x=1&y=2",
		"srt": "srt://h:4?streamid=read:a%20b:x=1%26y=2",
	})
	at := func(suffix string) string { return "https://h:1/a%20b" + suffix + "?x=1&y=2" }
	listeners := []url.URL{{Scheme: "https", Host: "h:1"}}
	want := map[string]string{
		"player": at("/"), "hls": at("/index.m3u8"), "hls_ts": at("/ts.m3u8"), "dash": at("/manifest.mpd"),
		"mp4": at("/live.mp4"), "ts": at(".ts"), "flv": at(".flv"),
	}
	f(listeners, []stream.Track{{Type: "video", Codec: "MPEG"}}, want)
	want["whep"], want["mjpeg"], want["radio"] = at("/whep"), at("/live.mjpeg"), at(".mp3")
	f(append(listeners, url.URL{Scheme: "webrtc", Host: "h:2"}),
		[]stream.Track{{Type: "video", Codec: "MJPEG"}, {Type: "audio", Codec: "MPEG"}}, want)
}
