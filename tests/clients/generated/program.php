<?php

// Uses a lock, an election, a configuration and a key through the client of openapi-generator.

use OpenAPI\Client\Api\ConfigurationApi;
use OpenAPI\Client\Api\ElectionsApi;
use OpenAPI\Client\Api\KvApi;
use OpenAPI\Client\Api\LocksApi;
use OpenAPI\Client\Api\SessionsApi;
use OpenAPI\Client\ApiException;
use OpenAPI\Client\Configuration;
use OpenAPI\Client\Model\CandidateWithSession;
use OpenAPI\Client\Model\ClaimWithSession;
use OpenAPI\Client\Model\ReleaseRequest;

const NAME = 'php';

// With Composer, require vendor/autoload.php instead. PHP compiles a class only when it loads it,
// so this test loads them all.
require 'GuzzleHttp/autoload.php';
require 'client/lib/Model/ModelInterface.php';
foreach (glob('client/lib/{,*/}*.php', GLOB_BRACE) as $file) {
    require_once $file;
}

$config = (new Configuration())
    ->setHost(getenv('QUORATE'))
    ->setAccessToken(trim(getenv('QUORATE_TOKEN')));
useLock($config);
useElection($config);
useConfiguration($config);
useKey($config);

function useLock(Configuration $config): void
{
    $locks = new LocksApi(config: $config);
    $acquire = fn () => $locks->acquireLock(NAME, (new ClaimWithSession())->setTtl('60s'));
    $claim = $acquire();
    expect($claim->getState(), 'held');
    expect($claim->getTtl(), '60s');
    try {
        throw new AssertionError('the lock was granted twice: ' . $acquire());
    } catch (ApiException $refusal) {
        expect($refusal->getResponseObject()->getCode(), 'lock-held');
    }
    $renewed = (new SessionsApi(config: $config))->keepSessionAlive($claim->getSession());
    expect($renewed->getKeepaliveIntervalMs(), 20_000);
    // The generated client writes this parameter as `force=0`.
    $locks->releaseLock(NAME, $claim->getId(), force: false);
    expect($acquire()->getToken() > $claim->getToken(), true);
}

function useElection(Configuration $config): void
{
    $elections = new ElectionsApi(config: $config);
    $candidacy = $elections->campaign(NAME, (new CandidateWithSession())->setTtl('60s'));
    expect($candidacy->getState(), 'leader');
    expect($elections->getElection(NAME)->getLeader()->getId(), $candidacy->getId());
    $elections->resignFromElection(NAME, $candidacy->getId());
}

function useConfiguration(Configuration $config): void
{
    $configs = new ConfigurationApi(config: $config);
    $publish = fn (array $fields) => $configs
        ->publishConfig(NAME, 'prod', release_request: new ReleaseRequest($fields))
        ->getVersion();
    $both = ['colour' => 'blue', 'size' => 4];
    $first = $publish(['changes' => $both]);
    $publish(['delete' => ['colour']]);
    expect($configs->getConfigValues(NAME, 'prod'), ['size' => 4]);
    $publish(['rollback_to' => $first]);
    expect($configs->getEffectiveConfig(NAME, 'prod')->getValues(), $both);
}

// The generated client returns bytes as a file.
function useKey(Configuration $config): void
{
    $keys = new KvApi(config: $config->setTempFolderPath('.'));
    $keys->putKey('/payments/kv/' . NAME, body: 'blue');
    expect($keys->getKey('/payments/kv/' . NAME)->fgets(), 'blue');
}

function expect(mixed $got, mixed $want): void
{
    if ($got !== $want) {
        throw new AssertionError('got ' . json_encode($got) . ', want ' . json_encode($want));
    }
}
