#!/usr/bin/env dotnet
// Holds a lock or leads an election, using only the standard library.
//
// Usage: dotnet hold.cs /v1/locks/nightly/claims '{"ttl":"30s","wait":"10s"}' STEPS
#:property PublishAot=false

using System.Globalization;
using System.Security.Cryptography.X509Certificates;
using System.Text.Json;
using System.Text.Json.Nodes;

try
{
    await using var claim = new Claim(args[0], args[1]);
    for (var step = 0; step < int.Parse(args[2]); step++)
    {
        Console.WriteLine($"working with fencing token {await claim.ConfirmAsync()}");
        await Task.Delay(100);
    }
}
catch (ClaimException error)
{
    Console.Error.WriteLine(error.Message);
    Environment.ExitCode = 1;
}

/// <summary>The claim is lost, or a member rejected the request.</summary>
sealed class ClaimException(string message) : Exception(message);

/// <summary>A claim that's released when you dispose of it.</summary>
sealed class Claim(string collection, string body) : IAsyncDisposable
{
    static readonly HttpClient Http = Connect();

    readonly Queue<string> members = new((Setting("QUORATE") ?? "http://127.0.0.1:2379").Split(','));
    readonly string path = $"{collection}/{Guid.NewGuid()}";
    long? token;
    long timeout = 15_000, due, deadline = long.MaxValue;

    /// <summary>
    /// Returns the fencing token once it's safe to work for another third of the TTL, and throws an
    /// exception if the claim is lost. Call this before each step of your job.
    /// </summary>
    public async Task<long> ConfirmAsync()
    {
        for (var sent = Now(); sent >= due; sent = Now())
        {
            if (sent >= deadline) throw new ClaimException("no member confirmed the claim in time");
            var claim = await SendAsync(HttpMethod.Put, Math.Min(timeout, deadline - sent));
            if (claim?["token"] is null) continue;
            token = (long)claim["token"]!;
            due = sent + (long)claim["keepalive_interval_ms"]!;
            deadline = sent + (long)claim["client_deadline_ms"]!;
            timeout = (due - sent) / 3;
        }
        return token!.Value;
    }

    public async ValueTask DisposeAsync()
    {
        for (var tries = 0; tries < 5 && await SendAsync(HttpMethod.Delete, 3000) is null; tries++) { }
    }

    /// <summary>Returns a member's response, or moves on to the next member and returns null.</summary>
    async Task<JsonNode?> SendAsync(HttpMethod method, long milliseconds)
    {
        using var request = new HttpRequestMessage(method, members.Peek() + path);
        if (method == HttpMethod.Put)
        {
            request.Content = new StringContent(body, null, "application/json");
            if (token is not null) request.Headers.Add("If-Match", $"\"{token}\"");
        }
        try
        {
            using var timer = new CancellationTokenSource(TimeSpan.FromMilliseconds(milliseconds));
            using var response = await Http.SendAsync(request, timer.Token);
            var text = await response.Content.ReadAsStringAsync();
            if (!response.Headers.Contains("Revision"))
                throw new HttpRequestException("no Revision header, so a proxy answered");
            if ((int)response.StatusCode is >= 400 and < 500 and not (408 or 429))
                throw new ClaimException(text);
            response.EnsureSuccessStatusCode();
            return JsonNode.Parse(text is "" ? "{}" : text);
        }
        catch (Exception error) when (error is HttpRequestException or OperationCanceledException or JsonException)
        {
            Console.Error.WriteLine($"{members.Peek()}: {error.GetBaseException().Message}");
            members.Enqueue(members.Dequeue());
            await Task.Delay(200);
            return null;
        }
    }

    /// <summary>Returns the uptime in milliseconds. On Linux, the tick count pauses during a suspend.</summary>
    static long Now() => OperatingSystem.IsLinux()
        ? (long)(1000 * double.Parse(File.ReadAllText("/proc/uptime").Split(' ')[0], CultureInfo.InvariantCulture))
        : Environment.TickCount64;

    static string? Setting(string name) => Environment.GetEnvironmentVariable(name)?.Trim();

    static HttpClient Connect()
    {
        var handler = new SocketsHttpHandler { AllowAutoRedirect = false };
        if (Setting("QUORATE_CA_FILE") is { } file)
        {
            var policy = new X509ChainPolicy
            {
                TrustMode = X509ChainTrustMode.CustomRootTrust,
                RevocationMode = X509RevocationMode.NoCheck,
            };
            policy.CustomTrustStore.ImportFromPemFile(file);
            handler.SslOptions.CertificateChainPolicy = policy;
        }
        var http = new HttpClient(handler);
        if (Setting("QUORATE_TOKEN") is { } accessToken)
            http.DefaultRequestHeaders.Authorization = new("Bearer", accessToken);
        if (Setting("QUORATE_NAMESPACE") is { } name)
            http.DefaultRequestHeaders.Add("Quorate-Namespace", name);
        return http;
    }
}
