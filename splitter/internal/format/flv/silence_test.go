package flv

import (
	"fmt"
	"strings"
	"testing"

	"github.com/bluenviron/gortmplib/pkg/amf0"
)

func TestWithSilence(t *testing.T) {
	var got []string
	write := WithSilence(func(tag Tag) {
		if tag.Type == Data {
			id, _ := DecodeAMF(tag.Body)[1].(amf0.Object).GetFloat64("audiocodecid")
			got = append(got, fmt.Sprint(id))
			return
		}
		got = append(got, fmt.Sprintf("%x@%d", tag.Body[:2], tag.Time))
	})
	write(Tag{Data, 0, encodeMetadata(amf0.ECMAArray{number("audiocodecid", 7)})})
	for _, at := range []uint32{0, 40, 80, 60000, 60020} {
		write(Tag{Video, at, []byte{0x17, 1}})
		write(Tag{Audio, at, []byte{0x72, 0}})
	}
	const want = "10 af00@0 1701@0 af01@0 af01@21 1701@40 af01@42 af01@64 1701@80 1701@60000 af01@60000 1701@60020"
	if strings.Join(got, " ") != want {
		t.Errorf("got %s", got)
	}
}
