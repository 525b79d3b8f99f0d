#!/usr/bin/env ruby
# Holds a lock or leads an election, using only the standard library. Needs Linux for its clock.
#
# Usage: hold.rb /v1/locks/nightly/claims '{"ttl":"30s","wait":"10s"}' STEPS
require "json"
require "net/http"
require "securerandom"

class Claim
  # The claim is lost, or a member rejected the request.
  class Error < StandardError; end

  HEADERS = {
    "Content-Type" => "application/json",
    "Authorization" => ENV["QUORATE_TOKEN"]&.then { "Bearer #{it.strip}" },
    "Quorate-Namespace" => ENV["QUORATE_NAMESPACE"]
  }.compact.freeze

  # Yields a claim, and releases it when the block ends.
  def self.hold(collection, body)
    claim = new("#{collection}/#{SecureRandom.uuid}", body)
    yield claim
  ensure
    claim&.release
  end

  def initialize(path, body)
    @members = ENV.fetch("QUORATE", "http://127.0.0.1:2379").split(",")
    @path = path
    @body = body
    @timeout = 15
    @due = 0
    @deadline = Float::INFINITY
  end

  # Returns the fencing token once it's safe to work for another third of the TTL, and raises an
  # error if the claim is lost. Call this before each step of your job.
  def confirm
    while (sent = now) >= @due
      raise Error, "no member confirmed the claim in time" if sent >= @deadline

      headers = @token ? {"If-Match" => %("#{@token}")} : {}
      claim = request("PUT", [@timeout, @deadline - sent].min, @body, headers)
      next unless claim&.key?("token")

      @token = claim["token"]
      @due = sent + claim["keepalive_interval_ms"] / 1000.0
      @deadline = sent + claim["client_deadline_ms"] / 1000.0
      @timeout = (@due - sent) / 3
    end
    @token
  end

  def release = 5.times.any? { request("DELETE", 3) }

  private

  # This clock keeps counting while the machine is suspended.
  def now = Process.clock_gettime(Process::CLOCK_BOOTTIME)

  # Returns a member's response, or moves on to the next member and returns nil.
  def request(method, timeout, body = nil, headers = {})
    url = URI(@members.first + @path)
    response = Net::HTTP.start(
      url.hostname, url.port,
      use_ssl: url.scheme == "https", ca_file: ENV["QUORATE_CA_FILE"], max_retries: 0,
      open_timeout: timeout, read_timeout: timeout, write_timeout: timeout
    ) { it.send_request(method, url.request_uri, body, HEADERS.merge(headers)) }
    raise IOError, "no Revision header, so a proxy answered" unless response["Revision"]
    raise Error, response.body if response.code.match?(/^4(?!08|29)/)

    response.value # Raises an error unless the status is 2xx.
    JSON.parse(response.body || "{}")
  rescue Error
    raise
  rescue => error
    warn "#{@members.first}: #{error.message}"
    @members.rotate!
    sleep 0.2
    nil
  end
end

if $PROGRAM_NAME == __FILE__
  $stdout.sync = true
  Claim.hold(ARGV[0], ARGV[1]) do |claim|
    Integer(ARGV[2]).times do
      puts "working with fencing token #{claim.confirm}"
      sleep 0.1
    end
  end
end
