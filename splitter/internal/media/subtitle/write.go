package subtitle

import (
	"bytes"
	"fmt"
	"hash/fnv"
	"slices"
	"strings"
	"time"

	"github.com/Eyevinn/mp4ff/mp4"

	"weir/splitter/internal/media"
)

const (
	WebVTTType = "text/vtt; charset=utf-8" // the media type of an HLS segment
	Timescale  = 1000                      // of wvtt tracks

	ptsMask = 1<<33 - 1
	// maxShown limits the cues in one wvtt sample. Without it, n overlapping cues would take n² boxes.
	maxShown = 16
)

// Overlapping returns the cues that are shown at some time in [from, to).
func Overlapping(cues []media.Cue, from, to time.Duration) (some []media.Cue) {
	for _, c := range cues {
		if max(c.Start, from) < min(c.End, to) {
			some = append(some, c)
		}
	}
	return some
}

// AppendWebVTT appends the HLS segment for the span [from, to) of the output's timeline. It has the cues that overlap
// the span, uncut (RFC 8216 §3.5).
func AppendWebVTT(b []byte, cues []media.Cue, from, to time.Duration) []byte {
	b = fmt.Appendf(b, "WEBVTT\nX-TIMESTAMP-MAP=MPEGTS:%d,LOCAL:%s\n\n", millis(from)*90&ptsMask, timestamp(from))
	for _, c := range clean(Overlapping(cues, from, to)) {
		timing := strings.TrimSpace(timestamp(c.Start) + " --> " + timestamp(c.End) + " " + c.Settings)
		id := fnv.New64a() // by which players recognize a cue that the previous segment had
		id.Write([]byte(timing + c.Text))
		b = fmt.Appendf(b, "%x\n%s\n%s\n\n", id.Sum64(), timing, c.Text)
	}
	return b
}

func millis(d time.Duration) int64 { return max(0, d.Milliseconds()) }

func timestamp(d time.Duration) string {
	ms := millis(d)
	return fmt.Sprintf("%02d:%02d:%02d.%03d", ms/3600_000, ms/60_000%60, ms/1000%60, ms%1000)
}

// clean makes cues valid in place, and removes those without text.
func clean(cues []media.Cue) []media.Cue {
	isUnusable := func(s string) bool { return !strings.Contains(s, ":") || strings.HasPrefix(s, "region:") }
	for i := range cues {
		c := &cues[i]
		c.Settings = strings.Join(slices.DeleteFunc(strings.Fields(cleanText(c.Settings)), isUnusable), " ")
		c.Text = cleanText(c.Text)
	}
	return slices.DeleteFunc(cues, func(c media.Cue) bool { return c.Text == "" })
}

var cleaner = strings.NewReplacer("-->", "--&gt;", "\r", "\n", "\x00", "\uFFFD")

// cleanText removes what would end a cue or invalidate a file: blank lines, arrows and invalid UTF-8.
func cleanText(text string) string {
	lines := strings.Split(cleaner.Replace(strings.ToValidUTF8(text, "\uFFFD")), "\n")
	return strings.Join(slices.DeleteFunc(lines, func(s string) bool { return strings.TrimSpace(s) == "" }), "\n")
}

// WVTTInit returns the init segment of a wvtt track (ISO/IEC 14496-30 §7). language is a tag, or "".
func WVTTInit(language string) []byte {
	entry := mp4.NewWvttBox()
	entry.AddChild(&mp4.VttCBox{Config: "WEBVTT"})
	init := mp4.CreateEmptyInit()
	init.AddEmptyTrack(Timescale, "text", media.ISO639(language)).Mdia.Minf.Stbl.Stsd.AddChild(entry)
	var b bytes.Buffer
	_ = init.Encode(&b) // a bytes.Buffer does not fail
	return b.Bytes()
}

// WVTTSegment returns the DASH segment for the span [from, to), whose ends it truncates to milliseconds. The samples
// cover the span without gaps: a new one starts wherever a cue starts or ends.
func WVTTSegment(number int64, cues []media.Cue, from, to time.Duration) []byte {
	cues = clean(Overlapping(cues, from, to))
	cuts := []int64{millis(from), millis(to)}
	for _, c := range cues {
		cuts = append(cuts, millis(max(c.Start, from)), millis(min(c.End, to)))
	}
	slices.Sort(cuts)
	cuts = slices.Compact(cuts)
	fragment, _ := mp4.CreateFragment(uint32(number), 1) // never fails
	for i, start := range cuts[:len(cuts)-1] {
		data := wvttSample(cues, start)
		sample := mp4.NewSample(mp4.SyncSampleFlags, uint32(cuts[i+1]-start), uint32(len(data)), 0)
		fragment.AddFullSample(mp4.FullSample{Sample: sample, DecodeTime: uint64(start), Data: data})
	}
	var b bytes.Buffer
	_ = fragment.Encode(&b)
	return b.Bytes()
}

// wvttSample returns the sample with the cues that are shown at a time in milliseconds.
func wvttSample(cues []media.Cue, at int64) []byte {
	var b bytes.Buffer
	shown := 0
	for _, c := range cues {
		if at < millis(c.Start) || at >= millis(c.End) {
			continue
		}
		box := &mp4.VttcBox{}
		if c.Settings != "" {
			box.AddChild(&mp4.SttgBox{Settings: c.Settings})
		}
		box.AddChild(&mp4.PaylBox{CueText: c.Text})
		_ = box.Encode(&b)
		shown++
		if shown == maxShown {
			break
		}
	}
	if shown == 0 {
		_ = (&mp4.VtteBox{}).Encode(&b)
	}
	return b.Bytes()
}
