package admission

import (
	"testing"
	"time"

	"weir/proxy"
)

func TestLadderSharesItsViewerLimit(t *testing.T) {
	slots := newSlotTable(&Options{PerStream: 2}, nil)
	group := &proxy.LadderGroup{Ladders: []string{"/a"}, Members: []string{"/hi", "/lo"}}
	for i, path := range []string{"/a", "/hi", "/lo", "/a"} {
		_, err := slots.admit(&viewerIdentity{stream: path, ladder: group}, admittedViewer{}, time.Now())
		if (err == nil) != (i < 2) {
			t.Errorf("viewer %d, of %s: %v", i, path, err)
		}
	}
}
