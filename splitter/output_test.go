package splitter

import (
	"testing"
	"time"

	"weir/proxy/proxytest"
)

// Whoever asks for sound that a stream does not have leaves nothing behind that keeps the stream in memory.
func TestRefusedOutputHoldsNothing(t *testing.T) {
	t.Parallel()
	now := time.Now()
	f, cam := feedOf(t, newTestSplitter(t, Options{}), now)
	picture := func(n int) {
		now = now.Add(40 * time.Millisecond)
		cam.SendFrame(n%25 == 0, 8, now)
	}
	for n := range 100 {
		picture(n)
	}
	if r := f.flow.NewHistoryReader(); !r.More() {
		t.Fatal("there is no past to begin with")
	}
	if _, err := f.radio[".mp3"].Acquire(); err == nil {
		t.Fatal("a camera without MP3 has some")
	}
	media := residueOf(f)
	for n := range 1000 { // 8 MB
		picture(n)
		media.look()
	}
	proxytest.WaitFor(t, "what nobody needs is collected", func() bool { return media.bytes() <= 4<<20 })
}
