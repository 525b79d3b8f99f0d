import java.io.File;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.Map;
import org.openapitools.client.ApiClient;
import org.openapitools.client.ApiException;
import org.openapitools.client.api.ConfigurationApi;
import org.openapitools.client.api.ElectionsApi;
import org.openapitools.client.api.KvApi;
import org.openapitools.client.api.LocksApi;
import org.openapitools.client.api.SessionsApi;
import org.openapitools.client.model.Candidacy;
import org.openapitools.client.model.CandidateWithSession;
import org.openapitools.client.model.Claim;
import org.openapitools.client.model.ClaimWithSession;
import org.openapitools.client.model.Problem;
import org.openapitools.client.model.ReleaseRequest;

/** Uses a lock, an election, a configuration and a key through the client of openapi-generator. */
class Program {
  static final String NAME = "java";
  static final ApiClient client = new ApiClient();

  public static void main(String[] arguments) throws Exception {
    client.setBasePath(System.getenv("QUORATE"));
    client.setBearerToken(System.getenv("QUORATE_TOKEN").strip());
    lock();
    election();
    configuration();
    key();
  }

  static void lock() throws Exception {
    Claim claim = acquire();
    expect(claim.getState().getValue(), "held");
    try {
      throw new AssertionError("the lock was granted twice: " + acquire());
    } catch (ApiException refusal) {
      expect(Problem.fromJson(refusal.getResponseBody()).getCode().toString(), "lock-held");
    }
    var renewed = new SessionsApi(client).keepSessionAlive(claim.getSession(), null, null);
    expect(renewed.getKeepaliveIntervalMs(), 20_000L);
    new LocksApi(client).releaseLock(NAME, claim.getId(), null, null, null, null);
    expect(acquire().getToken() > claim.getToken(), true);
  }

  static Claim acquire() throws ApiException {
    var request = new ClaimWithSession().ttl("60s");
    return new LocksApi(client).acquireLock(NAME, request, null, null, null);
  }

  static void election() throws ApiException {
    var elections = new ElectionsApi(client);
    var request = new CandidateWithSession().ttl("60s");
    Candidacy candidacy = elections.campaign(NAME, request, null, null, null);
    expect(candidacy.getState().getValue(), "leader");
    expect(elections.getElection(NAME, null).getLeader().getId(), candidacy.getId());
    elections.resignFromElection(NAME, candidacy.getId(), null, null);
  }

  static void configuration() throws ApiException {
    Map<String, Object> both = Map.of("colour", "blue", "size", 4.0);
    long first = publish(new ReleaseRequest().changes(both));
    publish(new ReleaseRequest().delete(List.of("colour")));
    expect(values(), Map.of("size", 4.0));
    publish(new ReleaseRequest().rollbackTo(first));
    expect(values(), both);
  }

  static long publish(ReleaseRequest request) throws ApiException {
    return new ConfigurationApi(client)
        .publishConfig(NAME, "prod", null, null, null, null, null, request)
        .getVersion();
  }

  static Object values() throws ApiException {
    return new ConfigurationApi(client)
        .getConfigValues(NAME, "prod", null, null, null, null, null, null, null);
  }

  /** The generated client takes and returns bytes as files. */
  static void key() throws Exception {
    var keys = new KvApi(client);
    File value = Files.writeString(Path.of("value"), "blue").toFile();
    keys.putKey("/payments/kv/" + NAME, null, null, null, null, null, value);
    client.setTempFolderPath(".");
    File read = keys.getKey("/payments/kv/" + NAME, null, null, null, null, null);
    expect(Files.readString(read.toPath()), "blue");
  }

  static void expect(Object got, Object want) {
    if (!want.equals(got)) {
      throw new AssertionError("got " + got + ", want " + want);
    }
  }
}
