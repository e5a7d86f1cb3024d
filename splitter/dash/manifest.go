package dash

import (
	"encoding/xml"
	"fmt"
	"hash/crc32"
	"math"
	"strings"
	"time"

	"weir/proxy/rtp"
	"weir/splitter/hls"
	"weir/splitter/internal/format/bmff"
	"weir/splitter/internal/format/codec"
)

// A period is a DASH Period: the segments that share an init segment. Its attributes never change, except for sapType.
// That field is the stream access point type, and is updated to cover each new video segment.
type period struct {
	initNumber int
	id         string
	start      time.Duration // since the Unix epoch
	attributes []string      // Representation attributes, by track
	sapType    int           // the highest among its video segments so far; 0 if one started without a keyframe
}

// render returns the manifest for the given segments, without its footer.
func (mux *Muxer) render(all []hls.Segment) []byte {
	target := mux.source.TargetDuration().Seconds()
	var window, longest time.Duration
	for i := range all {
		window += all[i].Lasts
		longest = max(longest, all[i].Lasts)
	}
	var b strings.Builder
	b.WriteString(xml.Header)
	// Listed segments are complete, and players poll every half target duration, so a delay of two target durations is
	// enough.
	fmt.Fprintf(&b,
		`<MPD xmlns="urn:mpeg:dash:schema:mpd:2011" profiles="urn:mpeg:dash:profile:isoff-live:2011" type="dynamic"`+
			` availabilityStartTime="1970-01-01T00:00:00Z" publishTime="%s" minimumUpdatePeriod="PT%.3gS"`+
			` timeShiftBufferDepth="PT%.3fS" suggestedPresentationDelay="PT%.3gS"`+
			` minBufferTime="PT%.3gS" maxSegmentDuration="PT%.3fS">`+"\n",
		formatTime(time.Now()), target/2, max(window.Seconds(), 7*target), 2*target+1, target, longest.Seconds())
	var periods []*period
	for from := 0; from < len(all); {
		to := from + 1
		for to < len(all) && all[to].Inits == all[from].Inits {
			to++
		}
		p := mux.period(all[from:to])
		p.updateSAPType(all[from:to])
		periods = append(periods, p)
		mux.writePeriod(&b, p, all[from:to])
		from = to
	}
	mux.periods = periods
	return []byte(b.String())
}

// manifestFooter returns the end of the manifest, with the current time for players whose clock is wrong.
func manifestFooter() []byte {
	return []byte(`<UTCTiming schemeIdUri="urn:mpeg:dash:utc:direct:2014" value="` + formatTime(time.Now()) +
		"\"/>\n</MPD>\n")
}

func formatTime(t time.Time) string { return t.UTC().Format("2006-01-02T15:04:05.000Z") }

// period returns the period of the given segments, creating it if it is new. A muxer's first period starts at the Unix
// epoch, so that another muxer of the same stream describes it identically.
func (mux *Muxer) period(all []hls.Segment) *period {
	for _, p := range mux.periods {
		if p.initNumber == all[0].Inits {
			return p
		}
	}
	p := &period{initNumber: all[0].Inits, id: fmt.Sprintf("%08x", crc32.ChecksumIEEE(all[0].Head.Bytes)), sapType: 1}
	if len(mux.periods) > 0 {
		at, _, _ := trackSpan(&all[0], 0)
		p.start = rtp.Duration(at, all[0].Head.Tracks()[0].Rate).Truncate(time.Millisecond)
		p.id += fmt.Sprintf("-%d", p.start/time.Millisecond)
	}
	for i := range all[0].Head.Tracks() {
		p.attributes = append(p.attributes, representationAttrs(all, i))
	}
	return p
}

func (p *period) updateSAPType(all []hls.Segment) {
	for i := 0; i < len(all) && p.sapType > 0; i++ {
		if t := all[i].SAPType(); t == 0 || t > p.sapType {
			p.sapType = t
		}
	}
}

// representationAttrs returns the attributes of a track's Representation. The bandwidth is 25% above the peak of the
// given segments.
func representationAttrs(all []hls.Segment, track int) string {
	t := all[0].Head.Tracks()[track]
	var peak float64 // bits per second
	var samples int
	var length float64
	for i := range all {
		if _, duration, _ := trackSpan(&all[i], track); duration > 0 {
			n, size := all[i].Tracks()[track].Size()
			seconds := float64(duration) / float64(t.Rate)
			peak = max(peak, float64(8*size)/seconds)
			samples, length = samples+n, length+seconds
		}
	}
	attrs := fmt.Sprintf(`bandwidth="%d" codecs="%s"`, max(1, int(peak*5/4)), t.Codec)
	if t.Width == 0 {
		return attrs + fmt.Sprintf(` audioSamplingRate="%d"`, t.Hertz)
	}
	if d := codec.DisplayOf(t.Width, t.Height, t.Head); d.IsAnamorphic() {
		attrs += fmt.Sprintf(` sar="%s"`, d.SAR())
	}
	return attrs + fmt.Sprintf(` width="%d" height="%d" frameRate="%s"`, t.Width, t.Height,
		frameRate(bmff.VideoFormatOf(t.Head).FrameRate(float64(samples)/length)))
}

// frameRate formats a frame rate as an integer, or else as a fraction.
func frameRate(rate float64) string {
	if whole := math.Round(rate); math.Abs(rate-whole) < whole/2000 { // keep 29.97 distinct from 30
		return fmt.Sprint(int(whole))
	}
	return fmt.Sprintf("%d/1000", int(math.Round(rate*1000)))
}

// writePeriod writes a Period element with one AdaptationSet per track.
func (mux *Muxer) writePeriod(b *strings.Builder, p *period, all []hls.Segment) {
	fmt.Fprintf(b, "<Period id=\"%s\" start=\"PT%.3fS\">\n", p.id, p.start.Seconds())
	for i, t := range all[0].Head.Tracks() {
		kind, channels, attrs := "video", "", ""
		if t.Width == 0 {
			kind, attrs = "audio", ` startWithSAP="1"`
			channels = fmt.Sprintf(`<AudioChannelConfiguration`+
				` schemeIdUri="urn:mpeg:dash:23003:3:audio_channel_configuration:2011" value="%d"/>`, t.Channels)
		} else if p.sapType > 0 {
			attrs = fmt.Sprintf(` startWithSAP="%d"`, p.sapType)
		}
		if d := codec.DisplayOf(t.Width, t.Height, t.Head); d.IsAnamorphic() {
			attrs += fmt.Sprintf(` par="%s"`, d.PAR())
		}
		fmt.Fprintf(b, `<AdaptationSet id="%d" contentType="%s" mimeType="%s/mp4" segmentAlignment="true"%s>`+"\n",
			i, kind, kind, attrs)
		fmt.Fprintf(b, `<SegmentTemplate timescale="%d" presentationTimeOffset="%d"`+
			` initialization="%s%d.mp4%s" media="%s$Time$.m4s%s"><SegmentTimeline>`+"\n",
			t.Rate, codec.Ticks(p.start, t.Rate), mux.filePrefix(i, "init"), p.initNumber, mux.escapedQuery(),
			mux.filePrefix(i, "seg"), mux.escapedQuery())
		for k := range all {
			if at, duration, _ := trackSpan(&all[k], i); duration > 0 {
				fmt.Fprintf(b, "<S t=\"%d\" d=\"%d\"/>\n", at, duration)
			}
		}
		fmt.Fprintf(b, "</SegmentTimeline></SegmentTemplate>\n<Representation id=\"%s\" %s>%s</Representation>\n",
			kind, p.attributes[i], channels)
		b.WriteString("</AdaptationSet>\n")
	}
	b.WriteString("</Period>\n")
}

// escapedQuery returns the query, escaped for a SegmentTemplate attribute.
func (mux *Muxer) escapedQuery() string {
	if mux.query == "" {
		return ""
	}
	var b strings.Builder
	query := "?" + strings.ReplaceAll(mux.query, "$", "$$")
	xml.EscapeText(&b, []byte(query)) //nolint:errcheck // a strings.Builder never fails
	return b.String()
}
