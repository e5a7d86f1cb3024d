//go:build e2e

package bench

import (
	"bytes"
	"compress/gzip"
	"crypto/rand"
	"fmt"
	"maps"
	"net/http"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	"weir/cmd/weir/internal/harness"
)

// modelFolder returns the folder of a channel or a VOD title.
func modelFolder(channel int) string { return "/ch" + strconv.Itoa(channel) }

func modelPlaylist(channel int) string { return modelFolder(channel) + "/main.m3u8" }

// A modelStream describes HLS streams whose files follow from the clock.
type modelStream struct {
	kbits   map[string]int // the bit rate of each track
	segment time.Duration
	window  int // segments in a playlist
	parts   int // LL-HLS parts in a segment, or 0

	channels int  // or VOD titles; 0 means 1
	isVOD    bool // a title has window segments
}

// step returns the duration of the files that viewers fetch: parts if there are any, and otherwise segments.
func (s modelStream) step() time.Duration { return s.segment / time.Duration(max(s.parts, 1)) }

// timeOf returns when a channel has completed n steps. Channels are out of phase with each other.
func (s modelStream) timeOf(channel, n int) time.Time {
	phase := s.step() * time.Duration(channel) / time.Duration(max(s.channels, 1))
	return time.Unix(1.7e9, 0).Add(s.step()*time.Duration(n) + phase)
}

// A modelOrigin serves each modelPlaylist, main.mpd beside it, and for each track a folder with index.m3u8 and the
// files that it lists.
type modelOrigin struct {
	modelStream
	noise []byte
}

func newModelOrigin(s modelStream) *modelOrigin {
	o := &modelOrigin{modelStream: s, noise: make([]byte, 4<<20)}
	rand.Read(o.noise)
	return o
}

func (o *modelOrigin) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	h := w.Header()
	h.Set("Content-Type", "application/vnd.apple.mpegurl")
	h.Set("Cache-Control", "max-age=3600")
	h.Set("Access-Control-Allow-Origin", "*")
	var body []byte
	var channel, steps int
	fmt.Sscanf(r.URL.Path, "/ch%d/", &channel) // health checks have none
	switch path.Base(r.URL.Path) {
	case "main.m3u8":
		body = o.multivariant()
	case "index.m3u8":
		steps = o.awaitReload(h, r, channel)
		body = gzipIfLong(h, r, o.mediaPlaylist(channel, steps))
	case "main.mpd":
		h.Set("Content-Type", "application/dash+xml")
		steps = o.awaitReload(h, r, channel)
		body = gzipIfLong(h, r, o.mpd(channel, steps))
	default:
		h.Set("Content-Type", "video/mp4")
		body = o.noise[:o.kbits[path.Base(path.Dir(r.URL.Path))]*int(o.step().Milliseconds())/8]
	}
	etag := fmt.Sprintf(`"%x-%x"`, o.timeOf(channel, steps).UnixMilli(), len(body))
	h.Set("Etag", etag)
	h.Set("Last-Modified", o.timeOf(channel, steps).UTC().Format(http.TimeFormat))
	if strings.TrimPrefix(r.Header.Get("If-None-Match"), "W/") == etag {
		w.WriteHeader(http.StatusNotModified)
		return
	}
	h.Set("Content-Length", strconv.Itoa(len(body)))
	w.Write(body) // the viewers notice a failure
}

func (o *modelOrigin) multivariant() []byte {
	for track, kbits := range o.kbits {
		if len(o.kbits) == 1 {
			return fmt.Appendf(nil, "#EXTM3U\n#EXT-X-STREAM-INF:BANDWIDTH=%d000\n%s/index.m3u8\n", kbits, track)
		}
	}
	return fmt.Appendf(nil, `#EXTM3U
#EXT-X-MEDIA:TYPE=AUDIO,GROUP-ID="a",NAME="English",DEFAULT=YES,URI="audio/index.m3u8"
#EXT-X-STREAM-INF:BANDWIDTH=%d000,CODECS="avc1.64001f,mp4a.40.2",AUDIO="a"
video/index.m3u8
`, o.kbits["video"]+o.kbits["audio"])
}

// awaitReload sets a media playlist's lifetime, and returns the completed steps after the wait of a blocking reload.
func (o *modelOrigin) awaitReload(h http.Header, r *http.Request, channel int) (steps int) {
	if o.isVOD {
		return o.window
	}
	h.Set("Cache-Control", "max-age=1")
	if msn, err := strconv.Atoi(r.FormValue("_HLS_msn")); err == nil {
		part, _ := strconv.Atoi(r.FormValue("_HLS_part")) // 0 if it is missing
		harness.SleepUntil(r.Context(), o.timeOf(channel, msn*o.parts+part+1))
		h.Set("Cache-Control", "max-age=12")
	}
	return int(time.Since(o.timeOf(channel, 0)) / o.step())
}

func (o *modelOrigin) mediaPlaylist(channel, steps int) []byte {
	perSegment := max(o.parts, 1)
	end := steps / perSegment
	b := fmt.Appendf(nil, "#EXTM3U\n#EXT-X-VERSION:7\n#EXT-X-TARGETDURATION:%.0f\n#EXT-X-MEDIA-SEQUENCE:%d\n",
		o.segment.Seconds(), end-o.window)
	if o.parts > 0 {
		b = append(b, "#EXT-X-SERVER-CONTROL:CAN-BLOCK-RELOAD=YES,PART-HOLD-BACK=1.0\n"...)
		b = fmt.Appendf(b, "#EXT-X-PART-INF:PART-TARGET=%.3f\n", o.step().Seconds())
	}
	b = append(b, "#EXT-X-MAP:URI=\"init.mp4\"\n"...)
	for n := (end - o.window) * perSegment; n < steps; n++ {
		if n%perSegment == 0 && !o.isVOD {
			date := o.timeOf(channel, n).UTC().Format("2006-01-02T15:04:05.000Z")
			b = fmt.Appendf(b, "#EXT-X-PROGRAM-DATE-TIME:%s\n", date)
		}
		if o.parts > 0 && n/perSegment >= end-3 {
			b = fmt.Appendf(b, "#EXT-X-PART:DURATION=%.3f,URI=\"part-%d.m4s\"\n", o.step().Seconds(), n)
		}
		if n%perSegment == perSegment-1 {
			b = fmt.Appendf(b, "#EXTINF:%.3f,\nseg-%d.m4s\n", o.segment.Seconds(), n/perSegment)
		}
	}
	if o.parts > 0 {
		b = fmt.Appendf(b, "#EXT-X-PRELOAD-HINT:TYPE=PART,URI=\"part-%d.m4s\"\n", steps)
	}
	if o.isVOD {
		b = append(b, "#EXT-X-ENDLIST\n"...)
	}
	return b
}

// mpd returns a live MPD with an S element for each segment of each track.
func (o *modelOrigin) mpd(channel, end int) []byte {
	b := fmt.Appendf(nil, `<?xml version="1.0" encoding="utf-8"?>
<MPD xmlns="urn:mpeg:dash:schema:mpd:2011" type="dynamic" availabilityStartTime=%q minimumUpdatePeriod="PT%.0fS">
<Period id="0" start="PT0S">
`, o.timeOf(channel, 0).UTC().Format(time.RFC3339Nano), o.segment.Seconds())
	ticks := int(o.segment.Milliseconds())
	for _, track := range slices.Sorted(maps.Keys(o.kbits)) {
		b = fmt.Appendf(b, `<AdaptationSet contentType=%q><Representation id=%[1]q bandwidth="%d000">
<SegmentTemplate timescale="1000" initialization="%[1]s/init.mp4" media="%[1]s/seg-$Time$.m4s"><SegmentTimeline>
`, track, o.kbits[track])
		for n := end - o.window; n < end; n++ {
			b = fmt.Appendf(b, "\t<S t=\"%d\" d=\"%d\"/>\n", n*ticks, ticks)
		}
		b = append(b, "</SegmentTimeline></SegmentTemplate></Representation></AdaptationSet>\n"...)
	}
	return append(b, "</Period>\n</MPD>\n"...)
}

func gzipIfLong(h http.Header, r *http.Request, text []byte) []byte {
	if len(text) <= 4096 {
		return text
	}
	h.Set("Vary", "Accept-Encoding")
	if !strings.Contains(r.Header.Get("Accept-Encoding"), "gzip") {
		return text
	}
	h.Set("Content-Encoding", "gzip")
	var packed bytes.Buffer
	z, _ := gzip.NewWriterLevel(&packed, gzip.BestSpeed) // the level is valid, and a buffer takes every write
	z.Write(text)
	z.Close()
	return packed.Bytes()
}
