package quorate_test

import (
	"context"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	quorate "quorate/sdk/go"
)

func startTLSServer(t *testing.T) (server *httptest.Server, caFile string) {
	server = httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Revision", "1")
	}))
	t.Cleanup(server.Close)
	caFile = filepath.Join(t.TempDir(), "ca.pem")
	ca := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})
	wantError(t, os.WriteFile(caFile, ca, 0o600), nil)
	return server, caFile
}

func requestWith(t *testing.T, options ...quorate.Option) error {
	q := must(quorate.New(options...))
	defer q.Close()
	_, err := q.Request(t.Context(), "GET", "me", nil, nil)
	return err
}

func TestEndpointsDefaultToHTTPSWhenTLSIsConfigured(t *testing.T) {
	server, caFile := startTLSServer(t)
	endpoint := quorate.WithEndpoints(server.Listener.Addr().String())
	wrapper := struct{ http.RoundTripper }{server.Client().Transport}
	wantError(t, requestWith(t, endpoint, quorate.WithTransport(wrapper)), nil)
	wantError(t, requestWith(t, endpoint, quorate.WithCAFile(caFile)), nil)
	t.Setenv("QUORATE_CA_FILE", caFile)
	wantError(t, requestWith(t, endpoint), nil)
	t.Setenv("QUORATE", "")
	must(quorate.New()).Close()
}

func TestTLSSettingRejectsHTTPEndpoint(t *testing.T) {
	server, caFile := startTLSServer(t)
	endpoints := quorate.WithEndpoints("https://n1:2379", "HTTP://n2:2379")
	for _, setting := range []quorate.Option{
		quorate.WithCAFile(caFile),
		quorate.WithTransport(server.Client().Transport),
	} {
		_, err := quorate.New(endpoints, setting)
		wantError(t, err, quorate.ErrInvalid)
		if !strings.Contains(fmt.Sprint(err), "n2:2379") {
			t.Errorf("the error does not name the endpoint: %v", err)
		}
	}
	plain := http.DefaultTransport.(*http.Transport).Clone()
	must(quorate.New(endpoints, quorate.WithTransport(plain))).Close()
}

func TestEmptyTokenIsRejected(t *testing.T) {
	server, caFile := startTLSServer(t)
	t.Setenv("QUORATE", server.URL)
	t.Setenv("QUORATE_CA_FILE", caFile)
	t.Setenv("QUORATE_TOKEN", "")
	_, err := quorate.New()
	wantError(t, err, quorate.ErrInvalid)
	for token, want := range map[string]error{"": quorate.ErrInvalid, "\n": quorate.ErrInvalid, "a": nil} {
		source := func(context.Context) (string, error) { return token, nil }
		wantError(t, requestWith(t, quorate.WithToken(source)), want)
	}
}

func TestEmptyUserDoesNotFallBackToEnvironmentToken(t *testing.T) {
	t.Setenv("QUORATE_TOKEN", "of-root")
	_, err := quorate.New(quorate.WithPassword("", "secret"))
	wantError(t, err, quorate.ErrInvalid)
}

const credential = "hunter2"

func withFixedToken(token string) quorate.Option {
	return quorate.WithToken(func(context.Context) (string, error) { return token, nil })
}

func wantNoCredential(t *testing.T, value any) {
	t.Helper()
	for _, verb := range []string{"%+v", "%#v", "%s"} {
		if text := fmt.Sprintf(verb, value); strings.Contains(text, credential) {
			t.Errorf("%s reveals the credential: %s", verb, text)
		}
	}
}

func TestCredentialsAreTrimmedAndNeverPrinted(t *testing.T) {
	const token, password = " \t" + credential + " \r\n", "\n " + credential + "é\t "
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Revision", "1")
		if r.Method == "POST" {
			var login struct{ Password string }
			if err := json.NewDecoder(r.Body).Decode(&login); err != nil || login.Password != password {
				t.Errorf("got password %q (%v), want %q", login.Password, err, password)
			}
			fmt.Fprintf(w, `{"token": %q}`, credential)
		} else if header := r.Header.Get("Authorization"); header != "Bearer "+credential {
			t.Errorf("got Authorization header %q", header)
		}
	}))
	defer server.Close()
	t.Setenv("QUORATE", server.URL)
	t.Setenv("QUORATE_TOKEN", token)
	for _, options := range [][]quorate.Option{
		nil,
		{withFixedToken(token)},
		{quorate.WithPassword("ann", password+"\r\n\n")},
	} {
		q := must(quorate.New(options...))
		must(q.Request(t.Context(), "GET", "me", nil, nil))
		q.Close()
		wantNoCredential(t, q)
	}
}

func TestLoginWithoutTokenIsRetried(t *testing.T) {
	responses := []string{"<h1>Back soon</h1>", `{"status": "maintenance"}`, `{"token": "a"}`}
	var logins atomic.Int64
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == "POST" {
			fmt.Fprint(w, responses[min(int(logins.Add(1)), len(responses))-1])
			return
		}
		w.Header().Set("Revision", "1")
		if header := r.Header.Get("Authorization"); header != "Bearer a" {
			t.Errorf("got Authorization header %q", header)
		}
	}))
	defer server.Close()
	wantError(t, requestWith(t, quorate.WithEndpoints(server.URL), quorate.WithPassword("ann", credential)), nil)
}

func TestMalformedTokenIsRejectedWithoutAppearingInError(t *testing.T) {
	for _, character := range []string{"\n", "\r\n ", "\x7f", "é", "\xff"} {
		token := credential + character + credential
		t.Setenv("QUORATE_TOKEN", token)
		_, fromEnvironment := quorate.New()
		for _, err := range []error{fromEnvironment, requestWith(t, withFixedToken(token))} {
			wantError(t, err, quorate.ErrInvalid)
			wantNoCredential(t, err)
		}
	}
}
