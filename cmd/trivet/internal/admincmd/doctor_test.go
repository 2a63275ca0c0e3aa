package admincmd

import (
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/cmd/trivet/internal/connect"
	"trivet/cmd/trivet/internal/doctor"
)

func TestDoctorBlamesOnlyTheMemberThatHangs(t *testing.T) {
	hangs, err := net.Listen("tcp", "127.0.0.1:0") // it accepts, and answers nothing
	require.NoError(t, err)
	defer hangs.Close()
	var well *httptest.Server
	well = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case "/v1/status":
			fmt.Fprint(w, `{"node":"n1","cluster":"c","leader":"n1","version":"v1","bytes":1}`)
		case "/readyz":
			fmt.Fprint(w, `{"ready":true}`)
		case "/v1/cluster":
			fmt.Fprintf(w, `{"members":[{"id":"n1","role":"voter","api":%q,"peer":%q},{"id":"n2","role":"voter","api":"http://%s","peer":%[3]q}]}`,
				well.URL, well.Listener.Addr(), hangs.Addr())
		}
	}))
	defer well.Close()

	findings, _ := examineCluster(t.Context(), connect.NewRawClient(connect.Credentials{}), []string{well.URL}, 2*time.Second)
	levels := map[string]doctor.Level{}
	for _, f := range findings {
		levels[f.What] = f.Level
	}
	require.Equal(t, doctor.OK, levels["member n1"], findings)
	require.Equal(t, doctor.Problem, levels["member n2"], findings)
}
