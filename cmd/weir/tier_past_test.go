package main

import "testing"

func TestPastComesFromUpperTier(t *testing.T) {
	t.Parallel()
	p := startProgram(t, "-origin %s -timeshift /own/=5m -timeshift.dir %s -timeshift.disk 100MiB",
		startSegmentOrigin(t), t.TempDir())
	c := dialRaw(t, p.http)
	for _, name := range []string{
		"rewind.m3u8", "index.m3u8?utc=1700000000", "archive-1700000000-60.m3u8", "weir_past_v.m3u8",
		"weir_past_v.m3u8?utc=1700000000", "weir_past_v_1.m4s", "weir_past_v_1.ts",
	} {
		c.want("GET /tv/one/"+name, "200 OK", "media")
	}
	c.want("GET /own/one/weir_past_v_1.m4s", "404 Not") // this edge records the stream itself
}
