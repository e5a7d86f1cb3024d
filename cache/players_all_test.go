//go:build e2e

package cache

func init() { players = append(players, morePlayers...) }

// morePlayers has the headers that VLC 3.0, GStreamer 1.22 and hls.js in Chromium 156 send for live HLS. VLC and
// GStreamer change them after the first playlist.
var morePlayers = []player{
	{name: "VLC", headers: []string{
		"User-Agent", "VLC/3.0.24 LibVLC/3.0.24", "Accept", "*/*", "Accept-Language", "en_US", "Range", "bytes=0-",
	}},
	{name: "VLC later", headers: []string{
		"User-Agent", "VLC/3.0.24 LibVLC/3.0.24", "Accept", "*/*", "Accept-Language", "en_US",
		"Accept-Encoding", "deflate, gzip", "Cache-Control", "no-cache",
	}},
	{name: "GStreamer", headers: []string{
		"User-Agent", "GStreamer souphttpsrc 1.22.0 libsoup/3.2.3", "Accept-Encoding", "identity", "icy-metadata", "1",
	}},
	{name: "GStreamer later", headers: []string{
		"User-Agent", "GStreamer souphttpsrc 1.22.0 libsoup/3.2.3", "Accept-Encoding", "gzip, deflate",
		"Referer", "http://tv.example/a.m3u8", "Cache-Control", "max-age=0",
	}},
	{name: "hls.js", headers: []string{
		"User-Agent", "Mozilla/5.0 (X11; Linux x86_64) AppleWebKit/537.36 (KHTML, like Gecko) " +
			"HeadlessChrome/156.0.8078.159 Safari/537.36",
		"sec-ch-ua", `"Not:A-Brand";v="8", "Chromium";v="156", "HeadlessChrome";v="156"`, "sec-ch-ua-mobile", "?0",
		"sec-ch-ua-platform", `"Linux"`, "Accept", "*/*", "Accept-Encoding", "gzip, deflate, br, zstd",
		"Origin", "http://site.example", "Referer", "http://site.example/",
		"Sec-Fetch-Site", "cross-site", "Sec-Fetch-Mode", "cors", "Sec-Fetch-Dest", "empty",
	}},
}
