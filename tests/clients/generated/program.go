// Uses a lock, an election, a configuration and a key through the client of openapi-generator.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"reflect"

	openapi "github.com/GIT_USER_ID/GIT_REPO_ID"
)

const (
	name = "go"
	ttl  = "60s"
)

func main() {
	settings := openapi.NewConfiguration()
	settings.Servers = openapi.ServerConfigurations{{URL: os.Getenv("QUORATE")}}
	client := openapi.NewAPIClient(settings)
	ctx := context.WithValue(context.Background(), openapi.ContextAccessToken, os.Getenv("QUORATE_TOKEN"))

	lock(ctx, client)
	election(ctx, client)
	configuration(ctx, client)
	key(ctx, client)
}

func lock(ctx context.Context, client *openapi.APIClient) {
	acquire := client.LocksAPI.AcquireLock(ctx, name).ClaimWithSession(*openapi.NewClaimWithSession(ttl))
	claim := ok(acquire.Execute())
	expect(string(claim.State), "held")

	_, _, err := acquire.Execute()
	var refusal *openapi.GenericOpenAPIError
	expect(errors.As(err, &refusal), true)
	expect(string(refusal.Model().(openapi.Problem).Code), "lock-held")

	// Without a body, the generated client sends `null`.
	keepalive := client.SessionsAPI.KeepSessionAlive(ctx, claim.Session)
	expect(ok(keepalive.Execute()).GetKeepaliveIntervalMs(), 20_000)
	must(client.LocksAPI.ReleaseLock(ctx, name, claim.Id).Execute())
	expect(ok(acquire.Execute()).GetToken() > claim.GetToken(), true)
}

func election(ctx context.Context, client *openapi.APIClient) {
	elections := client.ElectionsAPI
	candidacy := ok(elections.Campaign(ctx, name).CandidateWithSession(*openapi.NewCandidateWithSession(ttl)).Execute())
	expect(string(candidacy.State), "leader")
	expect(ok(elections.GetElection(ctx, name).Execute()).GetLeader().Id, candidacy.Id)
	must(elections.ResignFromElection(ctx, name, candidacy.Id).Execute())
}

func configuration(ctx context.Context, client *openapi.APIClient) {
	publish := client.ConfigurationAPI.PublishConfig(ctx, name, "prod")
	values := client.ConfigurationAPI.GetConfigValues(ctx, name, "prod")
	var colour, size any = "blue", 4.0
	both := map[string]*any{"colour": &colour, "size": &size}

	first := ok(publish.ReleaseRequest(openapi.ReleaseRequest{Changes: both}).Execute())
	ok(publish.ReleaseRequest(openapi.ReleaseRequest{Delete: []string{"colour"}}).Execute())
	expect(ok(values.Execute()), map[string]*any{"size": &size})

	rollback := openapi.NewReleaseRequest()
	rollback.SetRollbackTo(first.Version)
	ok(publish.ReleaseRequest(*rollback).Execute())
	expect(ok(values.Execute()), both)
}

// The generated client takes and returns bytes as files.
func key(ctx context.Context, client *openapi.APIClient) {
	value := must(os.CreateTemp("", "value"))
	defer os.Remove(value.Name())
	must(value.WriteString("blue"))
	must(value.Seek(0, io.SeekStart))
	ok(client.KvAPI.PutKey(ctx, "/payments/kv/"+name).Body(value).Execute())

	read := ok(client.KvAPI.GetKey(ctx, "/payments/kv/"+name).Execute())
	defer os.Remove(read.Name())
	expect(string(must(io.ReadAll(read))), "blue")
}

// ok returns the body of a response that must be a success.
func ok[T any](body T, _ *http.Response, err error) T {
	return must(body, err)
}

func must[T any](result T, err error) T {
	if err != nil {
		panic(err)
	}
	return result
}

func expect[T any](got, want T) {
	if !reflect.DeepEqual(got, want) {
		panic(fmt.Sprintf("got %v, want %v", got, want))
	}
}
