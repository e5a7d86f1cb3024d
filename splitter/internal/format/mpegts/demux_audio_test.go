package mpegts

import (
	"bytes"
	"math/rand/v2"
	"testing"
)

// radioTS returns a program whose streams all carry es, in PES packets of random sizes up to maxPES.
func radioTS(es []byte, maxPES int, streams ...streamType) (ts []byte) {
	pat, pmt, body := pidWriter{pid: patPID}, pidWriter{pid: pmtPID}, []byte{0xe0 | firstPID>>8, 0, 0xf0, 0}
	for i, k := range streams {
		body = appendPMTEntry(body, firstPID+uint16(i), k)
	}
	ts = pmt.appendSection(pat.appendSection(nil, 0, 1, []byte{0, 1, 0xe0 | pmtPID>>8, pmtPID & 0xff}), 2, 1, body)
	for i := range streams {
		w, random := pidWriter{pid: firstPID + uint16(i)}, rand.New(rand.NewPCG(1, 2))
		for b, at := es, int64(90000); len(b) > 0; at++ {
			n := min(len(b), 4+random.IntN(maxPES))
			ts, b = w.appendPES(ts, appendPESHeader(nil, 0xc0, n, at, at), b[:n], adaptationFlags{}), b[n:]
		}
	}
	return ts
}

func TestMainAudioIsChosen(t *testing.T) {
	f := func(name, descriptors string, want int) {
		t.Helper()
		first := pmtEntry{pid: 0, streamType: 0x0f, descriptors: []byte(descriptors)}
		got := withMainAudio([]pmtEntry{first, {pid: 1, streamType: 0x81}}, true)
		if int(got[0].pid) != want || len(withMainAudio([]pmtEntry{first}, false)) != 1 {
			t.Errorf("%s: chose %+v", name, got)
		}
	}
	f("a language", "\x0a\x04eng\x00", 0)
	f("commentary", "\x0a\x04eng\x03", 1)
	f("hard of hearing", "\x0a\x04eng\x02", 1)
	f("narration as the language", "\x0a\x04nar\x00", 1)
	f("supplementary audio", "\x0a\x04deu\x00\x7f\x02\x06\x86", 1)
	f("supplementary descriptor of the main audio", "\x0a\x04deu\x01\x7f\x02\x06\x82", 0)
	f("AC-3 in DVB", "\x6a\x02\x80\x52", 1)
	f("AC-3 in DVB, main", "\x6a\x02\x80\x42", 0)
	f("AC-3 in ATSC", "\x81\x03\x08\x28\x45", 1)
	f("HE-AAC", "\x7c\x03\x58\x80\x47", 1)
}

func FuzzAudioFramings(f *testing.F) {
	for _, header := range []string{
		"\xff\xf1\x4c\x00\x01\x9f\xfd", "\x56\xe0\x09", "\x0b\x77\x00\x05\x34\x87", "\x7f\xe4\x02",
	} {
		f.Add(bytes.Repeat(append([]byte(header), make([]byte, 12-len(header))...), 4))
	}
	f.Fuzz(func(_ *testing.T, es []byte) {
		ReadMain(0, radioTS(es, 40, streamType{0x06, nil})) //nolint:errcheck // only panics matter
	})
}
