# Usage: ruby sidekiq_jobs.rb PORT JOBS. Ten threads enqueue the jobs, then a worker with concurrency 10 runs them.
# Prints the seconds that each phase took, excluding the worker's startup.
require 'sidekiq'

CONCURRENCY = 10
ENV['REDIS_URL'], ENV['JOBS'] = "redis://127.0.0.1:#{ARGV[0]}", ARGV[1] unless Sidekiq.server?
JOBS = Integer(ENV.fetch('JOBS'))
Sidekiq.logger.level = Logger::ERROR

def now = Process.clock_gettime(Process::CLOCK_MONOTONIC)

class Count
  include Sidekiq::Worker
  TIMES = []
  LOCK = Mutex.new

  def perform(_text)
    LOCK.synchronize do
      next if TIMES.push(now).size < JOBS

      puts "#{ENV.fetch('ENQUEUE_SECONDS')} #{now - TIMES.first}"
      $stdout.flush
      exit!(0)
    end
  end
end

unless Sidekiq.server?
  Sidekiq.redis = { size: CONCURRENCY }
  start = now
  Array.new(CONCURRENCY) { |first| Thread.new { (first...JOBS).step(CONCURRENCY) { Count.perform_async('v' * 100) } } }.each(&:join)
  exec({ 'ENQUEUE_SECONDS' => (now - start).to_s }, 'sidekiq', '--require', File.expand_path(__FILE__), '--concurrency', CONCURRENCY.to_s)
end
