// Package hlsts presents Weir's HLS with MPEG-TS segments, for devices that cannot play fragmented MP4. It converts
// the models of playlists, and finished segments, and so serves live streams, VOD and time-shift alike. It keeps no
// state: the name of a file says what it is made of, and its bytes depend on nothing else.
//
//	ts.m3u8                  from the multivariant playlist without low latency
//	NAME.ts.m3u8             from NAME.m3u8
//	PREFIX_INIT.SEG.N.ts     from PREFIX_INIT.mp4 and PREFIX_SEG.m4s; N is the media sequence number modulo 16
//
// Timestamps are those of the MP4, so WebVTT and packed audio need no conversion.
package hlsts

import (
	"bytes"
	"cmp"
	"fmt"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"weir/proxy"
	"weir/proxy/format/rtp"
	"weir/splitter/internal/format/bmff"
	"weir/splitter/internal/format/mpegts"
	"weir/splitter/internal/media"
	"weir/splitter/internal/media/frames"
)

// IndexName is the name of the multivariant playlist, and SegmentType the media type of segments.
const IndexName, SegmentType = "ts.m3u8", "video/mp2t"

// PlaylistName returns the name or URI of a playlist after its conversion.
func PlaylistName(source string) string { return strings.Replace(source, ".m3u8", "."+IndexName, 1) }

// PlaylistSource is the inverse of PlaylistName for a name, and maps IndexName to index. It returns any other name
// unchanged, and false. Names may start with a slash.
func PlaylistSource(name, index string) (source string, ok bool) {
	if strings.TrimPrefix(name, "/") == IndexName {
		return index, true
	}
	if stem, ok := strings.CutSuffix(name, "."+IndexName); ok && !strings.Contains(stem, ".") {
		return stem + ".m3u8", true
	}
	return name, false
}

// A Segment names the files that an MPEG-TS segment is made of.
type Segment struct {
	Init, Media string
	counter     byte // see mpegts.MuxSegment
}

// Caches and admission control take a name with the word "init" for an init segment, so it is replaced.
const initWord, initAlias = "_init", "_map"

// segmentURI returns the URI of a converted segment, given the URIs of its files.
func segmentURI(init, segment string, sequence int64) string {
	init, _, _ = strings.Cut(init, ".")
	stem, query, _ := strings.Cut(segment, ".m4s")
	stem = strings.TrimPrefix(stem, init[:strings.LastIndexByte(init, '_')+1])
	return fmt.Sprintf("%s.%s.%d.ts%s", strings.Replace(init, initWord, initAlias, 1), stem, sequence%16, query)
}

var segmentName = regexp.MustCompile(`^([^.]+)(_(?:map|i)\d*)\.([\w-]+)\.(\d|1[0-5])\.ts$`)

// IsSegment reports whether name is that of a converted segment.
func IsSegment(name string) bool { return segmentName.MatchString(name) }

// ParseSegment parses the name of a converted segment.
func ParseSegment(name string) (s Segment, ok bool) {
	if !strings.HasSuffix(name, ".ts") { // spares other requests the regular expression
		return s, false
	}
	m := segmentName.FindStringSubmatch(name)
	if m == nil {
		return s, false
	}
	prefix, init := m[1], strings.Replace(m[2], initAlias, initWord, 1)
	counter, _ := strconv.Atoi(m[4]) // it has matched
	return Segment{prefix + init + ".mp4", prefix + "_" + m[3] + ".m4s", byte(counter)}, true
}

// A ReadFunc returns an init segment or a media segment.
type ReadFunc func(name string) ([]byte, error)

// Convert returns the segment, with any audio as a further track. It passes on the errors of read, which gets the media
// segment last.
func (s Segment) Convert(read ReadFunc, audio []Audio) ([]byte, error) {
	init, err := read(s.Init)
	if err != nil {
		return nil, err
	}
	fragments, err := read(s.Media)
	if err != nil {
		return nil, err
	}
	ts, err := remux(init, fragments, audio, s.counter)
	if err != nil {
		return nil, &proxy.Refusal{Reason: proxy.UnsupportedCodec, Detail: "cannot convert to MPEG-TS: " + err.Error()}
	}
	return ts, nil
}

func demux(init, fragments []byte) (tracks []media.Track, all []media.Frame, err error) {
	movie, err := bmff.ReadInit(init)
	if err != nil {
		return nil, nil, err
	}
	for _, t := range movie.Tracks {
		tracks = append(tracks, t.Track)
	}
	all, err = movie.Frames(fragments)
	return tracks, all, err
}

func remux(init, fragments []byte, audio []Audio, counter byte) ([]byte, error) {
	tracks, all, err := demux(init, fragments)
	if err != nil {
		return nil, err
	}
	own := len(tracks)
	for _, a := range audio {
		if !bytes.Equal(a.Init, audio[0].Init) { // a segment has one PMT
			break
		}
		further, some, err := demux(a.Init, a.Fragments)
		if err != nil {
			return nil, err
		}
		tracks = append(tracks[:own], further...)
		for _, f := range a.Share.Trim(some) {
			f.Track += own
			all = append(all, f)
		}
	}
	for i := range tracks {
		tracks[i].ID = i
		prepareFrames(&tracks[i], all)
	}
	slices.SortStableFunc(all, func(a, b media.Frame) int { return cmp.Compare(a.DTS, b.DTS) })
	return mpegts.MuxSegment(tracks, all, counter)
}

// prepareFrames gives the frames of a track their parameters. It also lowers any DTS that exceeds its PTS, which only
// MP4 allows.
func prepareFrames(t *media.Track, all []media.Frame) {
	const minStep = 100 * time.Microsecond
	video, audio := (*media.VideoParams)(nil), frames.AudioParamsOf(t)
	if t.Kind == media.Video {
		video = &media.VideoParams{Codec: t.Codec.RTP(), Sets: rtp.ParseParameterSets(t.Config)}
	}
	next := time.Duration(math.MaxInt64)
	for i := range slices.Backward(all) {
		if f := &all[i]; f.Track == t.ID {
			f.Video, f.Audio, f.DTS = video, audio, min(f.DTS, f.PTS, next-minStep)
			next = f.DTS
		}
	}
}
