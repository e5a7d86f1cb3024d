package codec

import "testing"

func TestDisplay(t *testing.T) {
	f := func(width, height int, init, want string) {
		t.Helper()
		d := DisplayOf(width, height, []byte(init))
		if got := d.Resolution() + " " + d.SAR() + " " + d.PAR(); got != want {
			t.Errorf("%dx%d with %q: %s, want %s", width, height, init, got, want)
		}
	}
	const pasp = "avcC\x00\x00\x00\x10pasp"
	f(1920, 1080, "avcC", "1920x1080 1:1 16:9")
	f(720, 576, pasp+"\x00\x00\x00\x40\x00\x00\x00\x2d", "1024x576 64:45 16:9")
	f(704, 480, pasp+"\x00\x00\x00\x14\x00\x00\x00\x16", "640x480 10:11 4:3")
	f(640, 480, pasp+"\x00\x00\x00\x01\x00\x00\x00\x00", "640x480 1:1 4:3")
	f(640, 480, pasp+"\x00\x00\x00\x01", "640x480 1:1 4:3")
}

func FuzzDisplay(f *testing.F) {
	f.Add(uint16(720), uint16(0), []byte("\x00\x00\x00\x10pasp\xff\xff\xff\xff\x00\x00\x00\x01"))
	f.Fuzz(func(t *testing.T, width, height uint16, init []byte) {
		d := DisplayOf(int(width)+1, int(height), init)
		if d.Resolution()[0] < '1' || d.SAR()[0] < '1' || d.PAR()[0] < '1' {
			t.Errorf("%+v has an invalid size or ratio", d)
		}
	})
}
