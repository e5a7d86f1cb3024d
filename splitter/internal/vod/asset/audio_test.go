//go:build e2e

package asset

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"weir/proxy/proxytest"
	"weir/proxy/proxytest/cliptest"
	"weir/splitter/internal/format/bmff"
	"weir/splitter/internal/format/mpegts"
	"weir/splitter/internal/format/muxtest"
	"weir/splitter/internal/media"
	"weir/splitter/internal/media/codec"
	"weir/splitter/internal/vod/asset/index"
)

// pipe runs ffmpeg on in, and returns its output. Any error message fails the test.
func pipe(t *testing.T, in []byte, args string) []byte {
	t.Helper()
	proxytest.Need(t, "ffmpeg", "ffmpeg")
	var stderr bytes.Buffer
	cmd := exec.Command("ffmpeg", strings.Fields("-v error "+args+" -")...)
	cmd.Stdin, cmd.Stderr = bytes.NewReader(in), &stderr
	out, err := cmd.Output()
	if err != nil || stderr.Len() > 0 {
		t.Errorf("ffmpeg %s: %v\n%.500s", args, err, stderr.Bytes())
	}
	return out
}

// broadcast returns an MPEG-TS with video, and with one second of a tone for each set of encoder options.
func broadcast(t *testing.T, muxOptions string, parts ...string) []byte {
	var audio []byte
	for _, options := range parts {
		audio = append(audio, pipe(t, nil, "-f lavfi -i sine=r=48000:d=1 "+options)...)
	}
	return pipe(t, audio, fmt.Sprintf("-f lavfi -i color=s=64x64:d=%d -i - -c:v libx264 -preset ultrafast -g 20 "+
		"-c:a copy %s -f mpegts", len(parts), muxOptions))
}

// audibleSeconds decodes the audio of a file, and returns how much of it is not silent.
func audibleSeconds(t *testing.T, file []byte) (seconds float64) {
	for b := range slices.Chunk(pipe(t, file, "-i - -vn -ac 1 -ar 8000 -f s16le"), 160) {
		for ; len(b) > 0; b = b[2:] {
			if int16(binary.LittleEndian.Uint16(b)) > 200 {
				seconds += 0.01
				break
			}
		}
	}
	return seconds
}

func vodMP4(t *testing.T, a *index.Asset, from index.File) []byte {
	return slices.Concat(a.Head.Bytes, muxAll(t, a, from))
}

// demuxLive returns the RTP tracks that a live feed makes of ts.
func demuxLive(t *testing.T, ts []byte) *cliptest.Clip {
	sink := &cliptest.DemuxSink{}
	d := mpegts.NewDemuxer(sink)
	proxytest.Must(t, d.Demux(ts))
	proxytest.Must(t, d.Flush())
	return &sink.Clip
}

// liveMP4 is like live.mp4 for a player that reads only the first init segment.
func liveMP4(t *testing.T, c *cliptest.Clip) (file []byte) {
	p, err := muxtest.NewMP4(c, c.Media)
	proxytest.Must(t, err)
	f := p.Newest()
	p.Work(1 << 30)
	p.Close()
	for f = f.Next(t.Context()); f != nil; f = f.Next(t.Context()) {
		if file == nil {
			file = slices.Clone(f.Head.Bytes)
		}
		file = append(file, f.Bytes...)
	}
	return file
}

// The audio of a broadcast is complete as VOD, and in live MP4 if browsers support its codec.
func TestBroadcastAudio(t *testing.T) {
	const stereo, surround, side = "-ac 2 -f adts", "-ac 6 -f adts", "-af aformat=channel_layouts=5.1(side) -f adts"
	f := func(name, codec, muxOptions string, parts ...string) {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ts, want := broadcast(t, muxOptions, parts...), float64(len(parts))
			a, err := Open(t.Context(), memoryFile(ts))
			proxytest.Must(t, err)
			got := audibleSeconds(t, vodMP4(t, a, memoryFile(ts)))
			if !strings.HasSuffix(a.Head.Codecs, codec) || got < want-0.05 || a.Warnings() != nil {
				t.Errorf("VOD has %s, %.2f s of audio, and warnings %q", a.Head.Codecs, got, a.Warnings())
			}
			if c := demuxLive(t, ts); codec == "mp4a.40.2" || codec == "Opus" {
				if got := audibleSeconds(t, liveMP4(t, c)); got < want-0.45 { // the audio is muxed later than the video
					t.Errorf("live MP4 has %.2f s of audio", got)
				}
			}
		})
	}
	f("AAC, stereo first", "mp4a.40.2", "", stereo, surround, stereo)
	f("AAC, 5.1 first", "mp4a.40.2", "", surround, "-ac 1 -f adts", surround)
	f("AAC with a PCE", "mp4a.40.2", "", side)
	f("AAC, to a PCE and back", "mp4a.40.2", "", stereo, side, stereo)
	f("LATM", "mp4a.40.2", "", "-ac 2 -c:a aac -f latm", "-ac 6 -c:a aac -f latm")
	f("LATM with a PCE", "mp4a.40.2", "", "-af aformat=channel_layouts=quad -c:a aac -f latm")
	f("AC-3", "ac-3", "", "-ac 2 -f ac3", "-ac 6 -f ac3", "-ar 32000 -f ac3")
	f("E-AC-3 in ATSC", "ec-3", "", "-ac 2 -f eac3", "-ac 6 -f eac3")
	f("E-AC-3 in DVB, with short frames", "ec-3", "-mpegts_flags system_b", "-b:a 3000k -f eac3")
	f("Opus 5.1", "Opus", "", "-ac 6 -c:a libopus -f ogg")
}

// One sample entry cannot describe two AAC sample rates. The rarer one is replaced by silence, with a warning.
func TestAACSampleRateChange(t *testing.T) {
	t.Parallel()
	f := func(name string, from index.File) {
		t.Helper()
		a, err := Open(t.Context(), from)
		proxytest.Must(t, err)
		if got := audibleSeconds(t, vodMP4(t, a, from)); got < 1.9 || len(a.Warnings()) != 1 {
			t.Errorf("%s: %.2f s of audio, and warnings %q", name, got, a.Warnings())
		}
	}
	const main, other = "-f adts", "-ar 32000 -f adts"
	f("in the middle", memoryFile(broadcast(t, "", main, other, main)))
	f("at the start", memoryFile(broadcast(t, "", other, main, main)))

	dir := t.TempDir()
	for name, b := range map[string][]byte{
		"ad.ts": broadcast(t, "", other), "film.ts": broadcast(t, "", main, main),
		"index.m3u8": []byte("#EXTM3U\n#EXT-X-TARGETDURATION:2\n#EXTINF:1.05,\nad.ts\n" +
			"#EXT-X-DISCONTINUITY\n#EXTINF:2.05,\nfilm.ts\n#EXT-X-ENDLIST\n"),
	} {
		proxytest.Must(t, os.WriteFile(filepath.Join(dir, name), b, 0o644))
	}
	f("in an HLS pre-roll", newDirFile(filepath.Join(dir, "index.m3u8")))
}

// The layout changes between two segments of an HLS playlist, and back, as for an ad.
func TestLayoutChangeBetweenSegments(t *testing.T) {
	t.Parallel()
	dir, list := t.TempDir(), "#EXTM3U\n#EXT-X-TARGETDURATION:1\n"
	for i, channels := range []string{"6", "2", "6"} {
		name := fmt.Sprint(i, ".ts")
		proxytest.Must(t, os.WriteFile(filepath.Join(dir, name), broadcast(t, "", "-ac "+channels+" -f adts"), 0o644))
		list += "#EXT-X-DISCONTINUITY\n#EXTINF:1.03,\n" + name + "\n"
	}
	from := newDirFile(filepath.Join(dir, "index.m3u8"))
	proxytest.Must(t, os.WriteFile(from.path, []byte(list+"#EXT-X-ENDLIST\n"), 0o644))
	a, err := Open(t.Context(), from)
	proxytest.Must(t, err)
	if got := audibleSeconds(t, vodMP4(t, a, from)); got < 2.9 {
		t.Errorf("%.2f s of audio", got)
	}
}

func TestUnsupportedAudioIsNamed(t *testing.T) {
	t.Parallel()
	a, err := Open(t.Context(), memoryFile(broadcast(t, "", "-ac 2 -strict -2 -f dts")))
	proxytest.Must(t, err)
	if got := a.Warnings(); !slices.Equal(got, []string{"the DTS audio is not supported"}) {
		t.Errorf("warnings %q", got)
	}
}

func TestAudioDescriptionInMP4IsNotChosen(t *testing.T) {
	t.Parallel()
	a, err := Open(t.Context(), memoryFile(pipe(t, nil, "-f lavfi -i sine=d=0.3 -map 0 -map 0 -ac:1 2 "+
		"-disposition:0 visual_impaired+descriptions -movflags empty_moov -f mp4")))
	proxytest.Must(t, err)
	if got := a.DecoderConfig(0).Channels; got != 2 || a.TrackInfos()[0].Role != media.Main {
		t.Errorf("the track with %d channels was chosen", got)
	}
}

// Chromium's MSE refuses a program_config_element in the esds box, so it moves into the samples.
func TestPCEInMP4(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	for _, flags := range []string{"faststart", "empty_moov"} {
		ffmpeg(t, dir, "-f", "lavfi", "-i", "sine=d=0.5", "-af", "aformat=channel_layouts=quad", "-movflags", flags,
			flags+".mp4")
		file := readFile(t, filepath.Join(dir, flags+".mp4"))
		l := readSamples(t, flags, file)
		m, err := bmff.ReadMovie(l.asset.Head.Bytes)
		proxytest.Must(t, err)
		entry, _, _ := m.Traks[0].Entries[0].Decode()
		if a, ok := codec.ADTSOf(index.NewTrack(entry, 48000).Decoder.Config); !ok || a.HasPCE() || a.Channels() != 4 {
			t.Errorf("%s: the init segment declares %+v", flags, a)
		}
		if slices.ContainsFunc(l.tracks[0], func(s timedSample) bool { return !codec.StartsWithPCE([]byte(s.data)) }) {
			t.Errorf("%s: a sample lacks the layout", flags)
		}
		if got := audibleSeconds(t, vodMP4(t, l.asset, memoryFile(file))); got < 0.45 {
			t.Errorf("%s: %.2f s of audio", flags, got)
		}
	}
}

// ffmpeg stores DTS in an mp4a sample entry, like AAC.
func TestAACIsPreferredToDTS(t *testing.T) {
	t.Parallel()
	a, err := Open(t.Context(), memoryFile(pipe(t, nil, "-f lavfi -i sine=d=0.3 -map 0 -map 0 -c:0 dca -strict -2 "+
		"-movflags empty_moov -f mp4")))
	proxytest.Must(t, err)
	if a.Head.Codecs != "mp4a.40.2" {
		t.Errorf("the audio is %s", a.Head.Codecs)
	}
}

// Audio that the first segment or the first megabytes lack is found, and silence precedes it.
func TestAudioStartsLateInTS(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	const codecs = " -c:v libx264 -preset ultrafast -g 15 -c:a aac "
	ffmpeg(t, dir, strings.Fields("-f lavfi -i color=s=64x64:r=5:d=20 -itsoffset 9.7 -f lavfi -i sine=r=8000:d=10"+
		codecs+"-muxrate 4M late.ts"+codecs+"-hls_time 3 -hls_playlist_type vod late.m3u8")...)
	for name, from := range map[string]index.File{
		"TS": openFile(t, filepath.Join(dir, "late.ts")), "HLS": newDirFile(filepath.Join(dir, "late.m3u8")),
	} {
		a, err := Open(t.Context(), from)
		proxytest.Must(t, err)
		l, end := &sampleList{asset: a}, 0.0
		for n := range a.Segments {
			proxytest.Must(t, a.Samples(t.Context(), from, n, l))
		}
		for _, s := range l.tracks[1] {
			if s.dts <= end-0.1 || s.dts > end+0.3 {
				t.Errorf("%s: the audio jumps from %.2f s to %.2f s", name, end, s.dts)
			}
			end = s.dts + 1024.0/8000
		}
		if got := audibleSeconds(t, vodMP4(t, a, from)); got < 9.9 || a.Warnings() != nil {
			t.Errorf("%s: %.2f s of audio, and warnings %q", name, got, a.Warnings())
		}
	}
}
