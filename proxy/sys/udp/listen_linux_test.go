//go:build !portable

package udp

import (
	"errors"
	"syscall"
	"testing"
)

// Every way to name the interface of a link-local group results in a socket that can be bound. No group is joined.
func TestBindLinkLocalGroup(t *testing.T) {
	for _, url := range []string{
		"udp://[ff12::1%lo]:5004", "udp://@[ff12::1%25lo]:5004", "udp://lo@[ff12::1]:5004",
		"udp://[ff12::1]:5004?localaddr=::1",
	} {
		lc, err := ParseListenURL(url)
		if err != nil {
			t.Errorf("%s: %v", url, err)
			continue
		}
		if lc, err = ParseListenURL(lc.URL("udp").String()); err != nil || lc.Interface == "" {
			t.Errorf("%s becomes %v, %v", url, lc, err)
		}
		c, err := lc.bind()
		if errors.Is(err, syscall.EADDRNOTAVAIL) || errors.Is(err, syscall.EAFNOSUPPORT) {
			t.Skip("this machine has no IPv6")
		}
		if err != nil {
			t.Errorf("%s: %v", url, err)
			continue
		}
		c.Close()
	}
}
