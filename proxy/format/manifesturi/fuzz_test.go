package manifesturi

import (
	"bytes"
	"testing"
)

// A manifest whose URIs stay the same is returned byte for byte.
func FuzzReplace(f *testing.F) {
	f.Add([]byte("\ufeff#EXTM3U\r\n#EXT-X-MAP:URI=\"i.mp4\"\n1.ts"))
	f.Add([]byte(`<MPD><BaseURL a="b"> &#47;a/ </BaseURL><Period><S media='1&amp;'/><Representation><BaseURL/>`))
	f.Fuzz(func(t *testing.T, in []byte) {
		hls := ReplaceInHLS(in, func(uri string) string { return uri })
		mpd := ReplaceInMPD(in, func(uri string, _ Base) string { return uri })
		patch := ReplaceInPatch(in, func(uri string, _ Base) string { return uri })
		if !bytes.Equal(hls, in) || !bytes.Equal(mpd, in) || !bytes.Equal(patch, in) {
			t.Errorf("%q became %q, %q and %q", in, hls, mpd, patch)
		}
	})
}
