# Sidekiq, in the roles that drive.py describes. The hash tag is a namespace, which Sidekiq has only before version 7.
require "sidekiq"
require "sidekiq/api"

Redis.silence_deprecations = true if Redis.respond_to?(:silence_deprecations=)
SERVER = {url: "redis://127.0.0.1:#{ENV["PORT"]}"}
SERVER[:namespace] = ENV["TAG"] unless ENV["TAG"].empty?
Sidekiq.configure_client { |config| config.redis = SERVER }
Sidekiq.configure_server do |config|
  config.redis = SERVER
  config.options[:poll_interval_average] = 0.5
end

class Plain
  include Sidekiq::Worker
  def perform(number) = File.write(ENV["DONE"], "#{number}\n", mode: "a")
end

class Square
  include Sidekiq::Worker
  sidekiq_options queue: "urgent"
  def perform(number) = Sidekiq.redis { |redis| redis.hset("squares", number, number * number) }
end

class Failing
  include Sidekiq::Worker
  sidekiq_options retry: 1
  def perform = raise("attempt #{Sidekiq.redis { |redis| redis.incr("attempts") }}")
end

def eventually(expected)
  900.times { yield == expected ? return : sleep(0.1) }
  raise "#{yield.inspect} is not #{expected.inspect}"
end

def check
  eventually(2) { Sidekiq::ProcessSet.new.size }
  10.times { |n| Square.perform_async(n) }
  Sidekiq::Client.push_bulk("class" => Square, "args" => (10...29).map { |n| [n] })
  Square.perform_in(1, 29)
  eventually((0...30).to_h { |n| [n.to_s, (n * n).to_s] }) { Sidekiq.redis { |redis| redis.hgetall("squares") } }

  Failing.perform_async
  eventually(["attempt 1"]) { Sidekiq::RetrySet.new.map { |job| job["error_message"] } }
  Sidekiq::RetrySet.new.each { |job| job.reschedule(Time.now) }
  eventually(["attempt 2"]) { Sidekiq::DeadSet.new.map { |job| job["error_message"] } }

  Sidekiq::ScheduledSet.new.find_job(Square.perform_in(3600, 0)).delete
  eventually([32, 2, 0, 0, 1]) do
    stats = Sidekiq::Stats.new
    [stats.processed, stats.failed, stats.enqueued, stats.scheduled_size, stats.dead_size]
  end
end

def send_jobs
  $stdout.sync = true
  $stdin.each_line do |line|
    Plain.perform_async(Integer(line))
    puts "ok"
  rescue => error
    puts error.inspect.lines.first
  end
end

if $PROGRAM_NAME == __FILE__
  case ARGV[0]
  when "check" then check
  when "send" then send_jobs
  when "work" then exec("sidekiq", "-r", File.expand_path(__FILE__), "-c", "4", "-q", "urgent", "-q", "default")
  end
end
