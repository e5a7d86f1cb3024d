package catalog

import (
	"fmt"
	"strings"
	"testing"
)

func TestFolderWithoutScheme(t *testing.T) {
	for raw, shown := range map[string]string{"/srv/www": "/srv/www", "./www#strip": "./www", "/u:secret@h": "***"} {
		_, err := ParseOrigins([]string{raw})
		if !strings.HasPrefix(fmt.Sprint(err), "-origin "+shown+": file:// is missing") {
			t.Errorf("%s: %v", raw, err)
		}
	}
}
