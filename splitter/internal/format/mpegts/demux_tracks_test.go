package mpegts

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"math/bits"
	"slices"
	"strings"
	"testing"
	"time"

	"weir/proxy/format/rtp"
	"weir/proxy/format/sdp"
	"weir/proxy/proxytest"
	"weir/proxy/proxytest/cliptest"
	"weir/splitter/internal/media"
	"weir/splitter/internal/media/codec"
	"weir/splitter/internal/media/frames"
	"weir/splitter/internal/media/scte35"
)

// A trackRecorder is a TrackSink.
type trackRecorder struct{ cliptest.DemuxSink }

func (r *trackRecorder) SetTracks(s *sdp.Session, _ []uint32, _ time.Duration) { r.Media = s.Media }

func keysOf(sections []sdp.Media) string {
	return strings.Join(media.Keys(media.Tracks(sections)), " ")
}

// A broadcast is a transport stream that a test writes step by step, and its demuxer.
type broadcast struct {
	*trackRecorder
	t       testing.TB
	d       *Demuxer
	err     error
	ts      []byte
	writers map[uint16]*pidWriter
	streams []pmtEntry
	now     int64 // in 90 kHz ticks
}

const broadcastStart = 1<<33 - 2*90000

func newBroadcast(t testing.TB, streams ...pmtEntry) *broadcast {
	b := &broadcast{trackRecorder: &trackRecorder{}, t: t, writers: map[uint16]*pidWriter{}, now: broadcastStart}
	b.d = NewDemuxer(b.trackRecorder)
	b.send(b.writer(patPID).appendSections(nil, fullPackets, patSection(0, 0, 1)))
	b.list(streams...)
	return b
}

func (b *broadcast) writer(pid uint16) *pidWriter {
	b.writers[pid] = cmp.Or(b.writers[pid], &pidWriter{pid: pid})
	return b.writers[pid]
}

func (b *broadcast) send(ts []byte) {
	if b.ts = append(b.ts, ts...); b.err == nil {
		b.err = b.d.Demux(ts)
	}
}

// list sends a PMT.
func (b *broadcast) list(streams ...pmtEntry) {
	body := []byte{0xe1, 0, 0xf0, 0}
	for _, e := range streams {
		body = appendPMTEntry(body, e.pid, streamType{e.streamType, e.descriptors})
	}
	b.streams = streams
	b.send(b.writer(pmtPID).appendSection(nil, 2, 1, body))
}

func (b *broadcast) pes(pid uint16, pts int64, payload []byte) {
	b.send(b.writer(pid).appendPES(nil, appendPESHeader(nil, 0xbd, len(payload), pts, pts), payload, adaptationFlags{}))
}

// play sends a frame of each video and audio stream that is not silent every 0.1 s. Audio frames hold their PID.
func (b *broadcast) play(seconds float64, silent ...uint16) {
	adts, _, _ := codec.ParseADTS(testAudio()[0].data)
	for range int(10 * seconds) {
		for _, e := range b.streams {
			switch {
			case slices.Contains(silent, e.pid):
			case e.isVideo():
				b.pes(e.pid, b.now, annexB(testSPS, testPPS, []byte{0x65, 0x88, 0x84, 0x21}))
			case e.isAudio():
				b.pes(e.pid, b.now, adts.AppendFrame(nil, []byte{1, 2, 3, byte(e.pid)}))
			}
		}
		b.list(b.streams...)
		b.now += 9000
	}
}

// expect checks the tracks, and that the stream has gone on without a new epoch.
func (b *broadcast) expect(keys string) {
	b.t.Helper()
	if got := keysOf(b.Media); got != keys || b.Lives != 1 || b.err != nil {
		b.t.Fatalf("tracks %q in %d epochs, %v; want %q", got, b.Lives, b.err, keys)
	}
}

// expectAudio plays on, and checks the PID from which each track of the SDP gets audio, or 0.
func (b *broadcast) expectAudio(pids ...byte) {
	b.t.Helper()
	b.Packets = nil
	b.play(0.5)
	got := make([]byte, len(b.Media))
	for _, p := range b.Packets {
		if b.Media[p.Track].Type == "audio" {
			got[p.Track] = p.Raw[len(p.Raw)-1]
		}
	}
	if !bytes.Equal(got, pids) || b.err != nil {
		b.t.Fatalf("audio comes from the PIDs %v, want %v; %v", got, pids, b.err)
	}
}

// expectFrames checks the frames of a sparse track, each after its time in milliseconds from the start.
func (b *broadcast) expectFrames(track int, want ...string) {
	b.t.Helper()
	var got []string
	rate := b.Media[track].ClockRate
	for _, p := range b.Packets {
		if p.Track == track {
			ticks := int32(rtp.Timestamp(p.Raw) - uint32(codec.Rescale(broadcastStart, 90000, rate)))
			got = append(got, fmt.Sprintf("%d %s", int(ticks)/(rate/1000), rtp.Payload(p.Raw)[4:]))
		}
	}
	if !slices.Equal(got, want) {
		b.t.Errorf("track %d has\n%q, want\n%q", track, got, want)
	}
}

func aacEntry(pid uint16, language string, audioType byte) pmtEntry {
	return pmtEntry{pid, 0x0f, append([]byte("\x0a\x04"+language), audioType)}
}

var (
	videoEntry    = pmtEntry{0x20, 0x1b, nil}
	english       = aacEntry(0x21, "eng", 0)
	german        = aacEntry(0x22, "ger", 0)
	description   = aacEntry(0x23, "eng", 3)
	teletextEntry = pmtEntry{0x30, 0x06, []byte("\x56\x0feng\x09\x00eng\x10\x88deu\x29\x50")}
	scte35Entry   = pmtEntry{0x31, 0x86, nil}
	id3Entry      = pmtEntry{0x32, 0x15, []byte("\x26\x0d\xff\xffID3 \xffID3 \x00\x0f")}
)

// subtitle returns a PES payload with the header and one row of page 888, and the header that ends it if isEnded.
func subtitle(text string, isEnded bool) []byte {
	packets := []string{"\x15\x15\xd0\xd0\x15\xd0\x15\xd0\x15\x15", "\x15\x8c\x0b\x0b" + text}
	if isEnded {
		packets = append(packets, "\x15\x15\xea\xea\x15\x15\x15\x15\x15\x15")
	}
	b := []byte{0x10}
	for _, p := range packets {
		b = append(b, 3, 44, 0xe7, 0xe4)
		for _, c := range []byte(p + strings.Repeat(" ", 42-len(p))) {
			b = append(b, bits.Reverse8(c|byte(bits.OnesCount8(c)+1)%2<<7))
		}
	}
	return b
}

func id3Tag(text string) string {
	return "ID3\x04\x00\x00\x00\x00" + string([]byte{byte(len(text) >> 7), byte(len(text) & 127)}) + text
}

// spliceSection returns a splice_info_section. command starts with splice_command_type.
func spliceSection(command string, descriptorSize int) []byte {
	b := append([]byte("\xfc\x30\x00\x00\x00\x00\x00\x00\x00\x00\xff\xff\xff"), command...)
	b = append(binary.BigEndian.AppendUint16(b, uint16(descriptorSize)), make([]byte, descriptorSize)...)
	binary.BigEndian.PutUint16(b[1:], 0x3000|uint16(len(b)+1))
	return binary.BigEndian.AppendUint32(b, codec.SectionCRC(b))
}

func (b *broadcast) splice(sections ...[]byte) {
	b.send(b.writer(scte35Entry.pid).appendSections(nil, fullPackets, sections...))
}

func TestAllTracksAreKept(t *testing.T) {
	captioned := pmtEntry{0x20, 0x1b, []byte("\x86\x0d\xe2spa\x7f\x3f\xffeng\xc1\x3f\xff")}
	b := newBroadcast(t, teletextEntry, description, captioned, scte35Entry, english, german, id3Entry)
	b.play(0.5)
	b.pes(teletextEntry.pid, b.now, subtitle("Hello", true))
	const keys = "video audio-en audio-de audio-en-description text-en text-de-caption x-scte35 x-id3"
	b.expect(keys)
	b.expectAudio(0, 0x21, 0x22, 0x23, 0, 0, 0, 0)
	if got := media.Tracks(b.Media)[0].Captions; got != "CC3:es,SERVICE1:en" {
		t.Errorf("captions %q", got)
	}

	all, err := ReadAll(0, b.ts)
	proxytest.Must(t, err)
	var tracks []media.Track
	for _, s := range all {
		tracks = append(tracks, s.Track)
	}
	got := strings.Join(media.Keys(tracks), " ")
	if got != keys || len(all[2].Frames) != 10 || len(all[4].Frames) != 1 {
		t.Errorf("ReadAll returns %q", got)
	}

	plain := &cliptest.DemuxSink{}
	proxytest.Must(t, NewDemuxer(plain).Demux(b.ts))
	if some, _ := ReadMain(0, b.ts); keysOf(plain.Media) != "video audio-en audio-de" || len(some) != 2 {
		t.Errorf("a plain sink gets %q, and Read returns %d tracks", keysOf(plain.Media), len(some))
	}
}

func TestTracksComeAndGo(t *testing.T) {
	b := newBroadcast(t, videoEntry, english, description)
	b.play(0.5, description.pid)
	b.expect("video audio-en") // without waiting for the silent track
	b.expectAudio(0, 0x21, 0, 0x23)
	b.list(videoEntry, german, english, scte35Entry)
	b.expectAudio(0, 0x21, 0, 0, 0, 0x22)
	b.list(videoEntry, english, aacEntry(0x22, "fra", 0), aacEntry(0x24, "eng", 3))
	b.expectAudio(0, 0x21, 0, 0x24, 0, 0, 0x22)
	b.list(videoEntry, aacEntry(0x21, "deu", 0), aacEntry(0x22, "eng", 0), scte35Entry)
	b.expectAudio(0, 0x22, 0, 0, 0, 0x21, 0)
	b.list(videoEntry, aacEntry(0x22, "spa", 0)) // the main track goes on in any language
	b.expectAudio(0, 0x22, 0, 0, 0, 0, 0)
	b.expect("video audio-es audio-en-description x-scte35 audio-de audio-fr")

	b.list(videoEntry, german) // also in one that has a track of its own
	b.expectAudio(0, 0x22, 0, 0, 0, 0x22, 0)
	b.list(videoEntry, english, german)
	b.expectAudio(0, 0x21, 0, 0, 0, 0x22, 0)
	b.expect("video audio-en audio-en-description x-scte35 audio-de audio-fr")

	b.list(videoEntry)
	if !errors.Is(b.err, ErrTracksChanged) {
		t.Errorf("without a stream for the main track: %v", b.err)
	}
}

// A PMT that keeps changing its languages ends the demuxer instead of growing its SDP.
func TestTrackListIsBounded(t *testing.T) {
	b := newBroadcast(t, videoEntry, english)
	for i := range 2 * maxTracks {
		b.list(videoEntry, english, aacEntry(0x22, fmt.Sprintf("q%c%c", 'b'+i/26, 'a'+i%26), 0))
		b.play(0.2)
	}
	if len(b.Media) != maxTracks || !errors.Is(b.err, ErrTracksChanged) {
		t.Errorf("%d tracks, %v", len(b.Media), b.err)
	}
}

func TestFurtherAudioStartsNoEpoch(t *testing.T) {
	b := newBroadcast(t, videoEntry, english, german)
	b.play(1)
	for i := range int64(200) {
		b.pes(german.pid, 1<<30+1920*i, testAudio()[0].data)
	}
	b.expect("video audio-en audio-de")
}

func TestTeletextTimes(t *testing.T) {
	b := newBroadcast(t, videoEntry, english, teletextEntry)
	b.pes(teletextEntry.pid, b.now, subtitle("first", true))
	b.play(3)
	b.pes(teletextEntry.pid, b.now+4500, subtitle("wrapped", true))
	for range 200 {
		b.pes(teletextEntry.pid, 1<<31, subtitle("wrong PTS", true))
	}
	b.pes(teletextEntry.pid, b.now-5*90000, subtitle("lagging PTS", true))
	b.play(1)
	b.pes(teletextEntry.pid, b.now, subtitle("", false))
	b.play(1)
	b.expect("video audio-en text-en text-de-caption")
	b.expectFrames(2, "0 \nfirst", "3050 \nwrapped", "2900 \nwrong PTS", "2900 \nlagging PTS", "4000 \n")
	b.expectFrames(3)
}

func TestSubtitleEndsWithItsStream(t *testing.T) {
	b := newBroadcast(t, videoEntry, english, teletextEntry)
	b.play(1)
	b.pes(teletextEntry.pid, b.now, subtitle("shown", true))
	b.play(1)
	b.list(videoEntry, english)
	b.list(videoEntry, english, german)
	b.expectFrames(2, "1000 \nshown", "1900 \n")
	b.expectFrames(3)
}

// Without video, sparse tracks have the clock of the audio.
func TestID3(t *testing.T) {
	b := newBroadcast(t, english, id3Entry)
	one, long := id3Tag("one"), id3Tag(strings.Repeat("long", 200))
	b.pes(id3Entry.pid, b.now, []byte(one+one))
	b.play(3)
	b.pes(id3Entry.pid, b.now, []byte(long[:300])) // its end is lost
	b.pes(id3Entry.pid, b.now+900, []byte(long[:300]))
	b.pes(id3Entry.pid, b.now+1800, []byte(long[300:]))
	b.pes(id3Entry.pid, b.now, []byte("not a tag at all"))
	b.expectFrames(1, "0 "+one, "0 "+one, "3010 "+long)

	b.pes(id3Entry.pid, b.now, []byte("ID3\x04\x00\x00\x7f\x7f\x7f\x7f"))
	b.pes(id3Entry.pid, b.now, make([]byte, 60000))
	if len(b.d.sparse[0].partialFrame) > 0 || b.Media[1].ClockRate != 48000 {
		t.Errorf("a huge tag is buffered, or the clock rate is %d", b.Media[1].ClockRate)
	}
}

func TestSplices(t *testing.T) {
	b := newBroadcast(t, videoEntry, english, scte35Entry)
	b.play(1)
	out := spliceSection("\x05\x00\x00\x00\x07\x7f\xcf\xfe\x00\x04\x1e\xb0\x00\x00\x00\x00", 400) // 3 s after the wrap
	cancel, null := spliceSection("\x05\x00\x00\x00\x07\xff", 0), spliceSection("\x00", 0)
	immediate, damaged := scte35.NewInsert(8, true, 0), scte35.NewInsert(9, true, 0)
	damaged[16]++
	b.splice(null, out, out, damaged, damaged, null, cancel, cancel, out, immediate, out)
	b.play(1)
	b.splice(immediate)
	b.play(11)
	b.splice(out, immediate)
	b.expect("video audio-en x-scte35")
	b.expectFrames(2, "5000 "+string(out), "900 "+string(cancel), "5000 "+string(out), "900 "+string(immediate),
		"12900 "+string(immediate))

	for id := range uint32(2 * maxRecentSplices) {
		b.splice(scte35.NewInsert(id, true, 0))
	}
	if n := len(b.d.sparse[0].sparse.recent); n != maxRecentSplices {
		t.Errorf("%d commands are remembered", n)
	}
}

func TestDroppedMarkersAreReported(t *testing.T) {
	b := newBroadcast(t, videoEntry, english, scte35Entry, id3Entry)
	b.play(1)
	var warnings []string
	b.d.Warn = func(text string) { warnings = append(warnings, text) }
	expect := func(what string, want ...string) {
		t.Helper()
		if !slices.Equal(warnings, want) {
			t.Errorf("%s: warnings %q, want %q", what, warnings, want)
		}
		warnings = nil
	}
	tag, section := id3Tag("title"), scte35.NewInsert(9, true, 0)
	b.splice(section, section, spliceSection("\x00", 0))
	b.pes(id3Entry.pid, b.now, []byte(tag+"\xff\xff"))
	expect("intact markers")
	section[16]++
	b.splice(section)
	expect("a wrong CRC", badSpliceWarning)

	const largeHeader = "ID3\x04\x00\x00\x00\x03\x60\x00" // 61,440 bytes
	for what, payloads := range map[string][]string{
		"no tag": {"something else"}, "a truncated tag": {tag[:12], tag}, "the start of a large tag": {largeHeader},
		"a large tag": {largeHeader + strings.Repeat("x", 61440)},
	} {
		for _, p := range payloads {
			b.pes(id3Entry.pid, b.now, []byte(p))
		}
		expect(what, badID3Warning)
	}
}

func TestSparseTrackBesideTheStream(t *testing.T) {
	b := newBroadcast(t, english)
	track := media.SparseTrack(media.WebVTT, 90000)
	track.Language, track.Role = "fr", media.Forced
	section := mediaSection(track)
	write, p := b.d.AddExternalTrack(&section), frames.Packetizer{Type: 101}
	p.WriteSparse([]byte("early"), time.Second, uint32(b.now+9000), write)
	for range 3 { // more than is held
		p.WriteSparse(make([]byte, maxHeldExternal/3), 0, 0, func(pkt []byte) { write(append(pkt, pkt...)) })
	}
	if len(b.d.held) != 2 {
		t.Errorf("%d packets are held", len(b.d.held))
	}
	b.d.held = b.d.held[:1]
	b.play(3)
	p.WriteSparse([]byte("wrapped"), time.Second, uint32(b.now), write)
	b.d.AddExternalTrack(new(mediaSection(media.SparseTrack(media.SCTE35, 90000))))
	b.expect("audio-en text-fr-forced-subtitle x-scte35")
	b.expectFrames(1, "100 early", "3000 wrapped")
}

func TestProgramNamesWhatIsLeftOut(t *testing.T) {
	b := newBroadcast(t, videoEntry, description, english, teletextEntry,
		pmtEntry{0x40, 0x06, []byte("\x0a\x04fre\x00\x7b\x01\x00")},
		pmtEntry{0x41, 0x06, []byte("\x59\x08ger\x10\x00\x01\x00\x01")},
		pmtEntry{0x42, 0x15, []byte("\x05\x04KLVA")}, pmtEntry{0x43, 0xf0, nil})
	check := func(wantSupported, wantUnsupported string) {
		t.Helper()
		supported, unsupported := b.d.Program()
		var names []string
		for _, m := range unsupported {
			names = append(names, strings.TrimSpace(m.Type+" "+m.Encoding+" "+media.TrackOf(&m, 0).Language))
		}
		if got := strings.Join(names, ", "); keysOf(supported) != wantSupported || got != wantUnsupported {
			t.Errorf("supported: %q; unsupported: %q", keysOf(supported), got)
		}
	}
	check("video audio-en audio-en-description text-en text-de-caption",
		"audio DTS fr, text DVB de, application KLV, application stream type 0xf0")
	b.send(b.writer(pmtPID).appendSection(nil, 2, 1, []byte("\xe1\x00\xf0\x06\x05\x04HDMV\x86\xf1\x00\xf0\x00")))
	check("", "audio DTS")
}

func TestMuxerWritesLanguages(t *testing.T) {
	b := newBroadcast(t, videoEntry, english, german, description, id3Entry)
	b.play(2)
	got := &trackRecorder{}
	d := NewDemuxer(got)
	for _, burst := range packageAll(t, &b.Clip) {
		proxytest.Must(t, d.Demux(burst.Bytes))
	}
	if keys := keysOf(got.Media); keys != "video audio-en audio-de audio-en-description" {
		t.Errorf("the tracks are %q", keys)
	}
}

// FuzzSparseStreams sends arbitrary bytes as descriptors, and as the content of each kind of sparse stream.
func FuzzSparseStreams(f *testing.F) {
	f.Add(teletextEntry.descriptors, subtitle("Hello", true))
	f.Add(id3Entry.descriptors, []byte(id3Tag("one")))
	f.Add([]byte("\x86\x07\xe1eng\xc1\x3f\xff\x7f\x05\x06\x87deu"), scte35.NewInsert(1, true, time.Second))
	f.Fuzz(func(t *testing.T, descriptors, content []byte) {
		descriptors, content = descriptors[:min(len(descriptors), 100)], content[:min(len(content), 4000)]
		b := newBroadcast(t, pmtEntry{0x20, 0x1b, descriptors}, english, pmtEntry{0x22, 0x0f, descriptors},
			pmtEntry{0x30, 0x06, descriptors}, scte35Entry, id3Entry)
		for range 2 {
			b.pes(0x30, int64(len(content))<<20, content)
			b.pes(id3Entry.pid, int64(len(content))<<20, content)
			b.splice(content)
			b.play(1, 0x30)
		}
		if b.d.Program(); b.Lives > 1 {
			t.Errorf("%d epochs", b.Lives)
		}
	})
}

// Audio beside the stream gets its own clock rate, and the stream's tracks get the labels of a playlist.
func TestSidecarAndDeclaredLabels(t *testing.T) {
	b := newBroadcast(t, videoEntry, english)
	b.d.Declared = media.Track{Language: "fr", Captions: "CC3:es"}
	track := media.Track{Kind: media.Audio, Codec: media.AC3, ClockRate: 48000, Language: "de", IsSidecar: true}
	section := mediaSection(track)
	write, p := b.d.AddExternalTrack(&section), frames.Packetizer{}
	b.play(3)
	p.WriteSparse([]byte("now"), 0, uint32(b.now), write)
	p.WriteSparse([]byte("from before a discontinuity"), 0, uint32(b.now+2*maxPTSJump), write)
	b.expect("video audio-fr audio-de")
	b.expectFrames(2, "3000 now")
	if all := media.Tracks(b.Media); all[0].Captions != "CC3:es" || all[2].IsSidecar {
		t.Errorf("%+v", all)
	}
}

// A break that both the stream and its playlist announce is passed on once, whichever is first.
func TestSpliceBesideTheStreamIsNoRepeat(t *testing.T) {
	b := newBroadcast(t, videoEntry, english, scte35Entry)
	write := b.d.AddExternalTrack(new(mediaSection(media.SparseTrack(media.SCTE35, 90000))))
	out, in, p := scte35.NewInsert(1, true, 0), scte35.NewInsert(2, false, 0), frames.Packetizer{}
	b.play(1)
	b.splice(out)
	p.WriteSparse(scte35.NewInsert(2, true, 0), 0, uint32(b.now), write)
	b.play(3)
	p.WriteSparse(in, 0, uint32(b.now), write)
	b.splice(scte35.NewInsert(1, false, 0))
	b.expectFrames(2, "900 "+string(out))
	b.expectFrames(3, "4000 "+string(in))
}

func TestUnannouncedTracks(t *testing.T) {
	pages, private := pmtEntry{0x30, 0x06, []byte("\x56\x05scr\x09\x00")}, pmtEntry{0x31, 0x06, nil}
	b, out := newBroadcast(t, videoEntry, english, pages, private), scte35.NewInsert(1, true, 0)
	b.play(1)
	b.pes(pages.pid, b.now, subtitle("", true))
	b.pes(private.pid, b.now, out[1:])
	b.expect("video audio-en")
	b.pes(pages.pid, b.now, subtitle("one", true))
	b.pes(private.pid, b.now, out)
	b.list(videoEntry, english, private, pages)
	b.pes(pages.pid, b.now, subtitle("two", true))
	b.expect("video audio-en text-hr x-scte35")
	b.expectFrames(2, "1000 \none", "1000 \ntwo")
	b.expectFrames(3, "900 "+string(out))
	_, unsupported := b.d.Program()
	if all, _ := ReadAll(0, b.ts); len(all) != 4 || unsupported != nil {
		t.Errorf("a recording has %d tracks, and %q are unsupported", len(all), keysOf(unsupported))
	}
}

func TestHebrewTeletextIsLeftOut(t *testing.T) {
	b := newBroadcast(t, videoEntry, pmtEntry{0x30, 0x06, []byte("\x56\x0aheb\x10\x88eng\x10\x89")})
	if some, others := b.d.Program(); keysOf(some) != "video text-en" || keysOf(others) != "text-he" {
		t.Errorf("%q are supported, and %q are not", keysOf(some), keysOf(others))
	}
}

func TestCandidatesAreBounded(t *testing.T) {
	streams := []pmtEntry{english}
	for i := range uint16(maxTracks + 1) {
		streams = append(streams, pmtEntry{0x40 + i, 0x06, nil})
	}
	if n := len(newBroadcast(t, streams...).d.candidates); n != maxTracks {
		t.Errorf("%d candidates", n)
	}
}

func TestOnlyCompleteFramesAreFlushed(t *testing.T) {
	b := newBroadcast(t, pmtEntry{pid: 0x100, streamType: 0x1b})
	b.play(1)
	frame := annexB(append([]byte{0x65, 0x88, 0x84}, strings.Repeat("x", 300)...))
	ts := b.writer(0x100).appendPES(nil, appendPESHeader(nil, 0xe0, len(frame), b.now, b.now), frame, adaptationFlags{})
	for want, packet := range [][]byte{ts[:packetSize], ts[packetSize:]} {
		b.send(packet)
		b.Packets = nil
		b.d.FlushCompleteFrames()
		if len(b.Packets) != want {
			t.Errorf("%d RTP packets, want %d", len(b.Packets), want)
		}
	}
}
