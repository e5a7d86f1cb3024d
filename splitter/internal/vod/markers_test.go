package vod

import (
	"encoding/binary"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"weir/proxy/proxytest"
	"weir/splitter/internal/format/bmff"
	"weir/splitter/internal/format/mp4"
	"weir/splitter/internal/media"
	"weir/splitter/internal/media/codec"
	"weir/splitter/internal/media/scte35"
)

const id3Tag = "ID3\x04\x00\x00\x00\x00\x00\x04song"

// withMarkers adds PIDs for SCTE-35 and ID3 to a transport stream from ffmpeg. The second keyframe gets a tag, and the
// third a command for a second later, twice.
func withMarkers(ts []byte) (out []byte) {
	const pmtPID, videoStart = 0x1000, 0x4100
	packet := func(header string, payload ...[]byte) {
		b := slices.Concat(append([][]byte{[]byte(header)}, payload...)...)
		out = append(append(out, b...), strings.Repeat("\xff", 188-len(b))...)
	}
	keyframes := 0
	for p := range slices.Chunk(slices.Clone(ts), 188) {
		if binary.BigEndian.Uint16(p[1:])&0x1fff == pmtPID {
			section := append(p[5:4+p[7]], "\x86\xe2\x00\xf0\x00\x15\xe2\x01\xf0\x00"...)
			section[2] += 10
			binary.BigEndian.PutUint32(p[5+len(section):], codec.SectionCRC(section))
		}
		out = append(out, p...)
		if binary.BigEndian.Uint16(p[1:]) != videoStart || p[5]&0x40 == 0 {
			continue
		}
		keyframes++
		switch pts := codec.TSPayload(p)[9:14]; keyframes {
		case 2:
			packet("\x47\x42\x01\x10\x00\x00\x01\xbd\x00\x16\x84\x80\x05", pts, []byte(id3Tag))
		case 3:
			at := uint32(binary.BigEndian.Uint16(pts[1:]))>>1<<15 | uint32(binary.BigEndian.Uint16(pts[3:]))>>1
			signal := []byte("\xfc\x30\x16\x00\x00\x00\x00\x00\x00\x00\xff\xf0\x05\x06\xfe")
			signal = append(binary.BigEndian.AppendUint32(signal, at+90000), 0, 0)
			signal = binary.BigEndian.AppendUint32(signal, codec.SectionCRC(signal))
			packet("\x47\x42\x00\x10\x00", signal)
			packet("\x47\x42\x00\x11\x00", signal)
		}
	}
	return out
}

// events describes the emsg boxes of a playlist's segments, with times from the first frame. It checks that the
// segments are otherwise those under the plain names.
func (v viewer) events(playlist string) string {
	v.Helper()
	_, start := v.samples(playlist)
	var all []string
	for _, uri := range mediaURI.FindAllString(v.get(playlist), -1) {
		segment, plain := v.get(uri), v.get(strings.Replace(uri, eventsSuffix, "", 1))
		if !strings.HasSuffix(segment, plain) || strings.Contains(plain, "emsg") {
			v.Errorf("%s differs from the plain segment by more than its emsg boxes", uri)
		}
		for _, e := range bmff.Events([]byte(segment), 0) {
			all = append(all, fmt.Sprintf("%s %.1f", codec.Name(string(e.Codec)), e.PTS.Seconds()-start))
		}
	}
	slices.Sort(all)
	return strings.Join(all, ", ")
}

func TestMarkersInTransportStream(t *testing.T) {
	origin := tracksOrigin(t)
	origin["single.ts"] = withMarkers(origin["single.ts"])
	origin["ts.m3u8"] = []byte("#EXTM3U\n#EXTINF:9,\nsingle.ts\n#EXT-X-ENDLIST\n")
	for _, dir := range []string{"/vod/single.ts", "/vod/ts.m3u8"} {
		v := viewer{t, libraryOver(t, origin, proxytest.Logger(t)), dir}
		if got, want := v.events("film_0_video.m3u8"), "ID3 2.0, SCTE-35 5.0"; got != want {
			t.Errorf("%s has the events %q, want %q", dir, got, want)
		}
		v.expect("manifest.mpd", `(?s)InbandEventStream[^>]*emsg/ID3.*scte35:2013:bin.*_0-emsg_\$Number.*"audio/mp4"`)
		v.expectWarnings("SCTE-35 in the media is only in emsg boxes")
	}
}

// Each marker of a file is in one segment, and keeps its time across discontinuities.
func TestMarkersAreInOneSegment(t *testing.T) {
	origin := tracksOrigin(t)
	origin["long.ts"] = slices.Repeat(withMarkers(origin["single.ts"]), 3)
	v := viewer{t, libraryOver(t, origin, proxytest.Logger(t)), "/vod/long.ts"}
	const want = `^ID3 11\.\d, ID3 2\.0, ID3 20\.\d, SCTE-35 14\.\d, SCTE-35 23\.\d, SCTE-35 5\.0$`
	if got := v.events("film_0_video.m3u8"); !regexp.MustCompile(want).MatchString(got) {
		t.Errorf("the events are %q, want %s", got, want)
	}
}

func TestMarkersInMP4Segments(t *testing.T) {
	origin := tracksOrigin(t)
	ranges := regexp.MustCompile(`(\d+)@(\d+)`).FindAllStringSubmatch(string(origin["v.m3u8"]), -1)
	for i, r := range ranges {
		var size, offset int
		_, err := fmt.Sscan(r[1]+" "+r[2], &size, &offset)
		proxytest.Must(t, err)
		origin[fmt.Sprint(i, ".m4s")] = origin["v.m4s"][offset:][:size]
	}
	tag := mp4.Event{Codec: media.ID3, PTS: 1700 * time.Millisecond, Data: []byte(id3Tag)}
	origin["tagged.m4s"] = slices.Concat(tag.Box(0), origin["1.m4s"])
	origin["late.m4s"] = slices.Concat(tag.Box(4*time.Second), origin["2.m4s"])
	const head = "#EXTM3U\n#EXT-X-MAP:URI=\"0.m4s\"\n#EXTINF:4,\n"
	origin["first.m3u8"] = []byte(head + "tagged.m4s\n#EXTINF:4,\nlate.m4s\n#EXT-X-ENDLIST\n")
	origin["late.m3u8"] = []byte(head + "1.m4s\n#EXTINF:4,\nlate.m4s\n#EXT-X-ENDLIST\n")
	v := viewer{t, libraryOver(t, origin, proxytest.Logger(t)), "/vod/first.m3u8"}
	if got, want := v.events("film_0.m3u8"), "ID3 1.0, ID3 5.0"; got != want {
		t.Errorf("the events are %q, want %q", got, want)
	}
	v.dir = "/vod/late.m3u8"
	v.events("film_0.m3u8")
	v.expectWarnings("late.m3u8 the ID3 and SCTE-35 in emsg boxes are left out")
}

func TestMarkersInPlaylist(t *testing.T) {
	origin := tracksOrigin(t)
	f := func(tags ...string) viewer {
		t.Helper()
		entries := strings.Split(string(origin["v.m3u8"]), "#EXTINF")
		for i, tag := range tags {
			entries[i] += tag + "\n"
		}
		origin["ads.m3u8"] = []byte(strings.Join(entries, "#EXTINF"))
		v := viewer{t, libraryOver(t, origin, proxytest.Logger(t)), "/vod/ads.m3u8"}
		const start = `ID="splice-1",START-DATE="2000-01-01T00:00:04.000Z"`
		v.expect("film_0.m3u8", `TIME:2000-01-01T00:00:04.000Z`, start+`,PLANNED-DURATION=4.000,SCTE35-OUT=0xFC\w+\n`+
			`#EXT-X-DATERANGE:`+start+`,DURATION=4.000,SCTE35-IN=0xFC\w+\n#EXT-X-PROGRAM`)
		v.expect("manifest.mpd", `presentationTime="4000" duration="4000">.*\n<Event id="\d" presentationTime="8000">`)
		return v
	}
	f("", "#EXT-X-CUE-OUT:4", "#EXT-X-CUE-IN").expectWarnings()
	const dateRange = `#EXT-X-DATERANGE:ID="x",START-DATE="2026-01-01T00:00:04.010Z",`
	out := fmt.Sprintf(dateRange+"SCTE35-OUT=0x%X\n", scte35.NewInsert(9, true, 4*time.Second))
	in := fmt.Sprintf(dateRange+"DURATION=4,SCTE35-IN=0x%X\n", scte35.NewInsert(9, false, 0))
	f(out+out+in+"#EXT-X-PROGRAM-DATE-TIME:2026-01-01T00:00:00Z", "#EXT-X-CUE-OUT", dateRange+"SCTE35-CMD=0xFC").
		expectWarnings("damaged SCTE-35 marker")
}
