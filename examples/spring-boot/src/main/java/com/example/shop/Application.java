package com.example.shop;

import com.example.shop.queues.Queues;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.context.annotation.Bean;
import qwerq.Options;

/** A service that bills orders. */
@SpringBootApplication
public class Application {
  public static void main(String[] args) {
    SpringApplication.run(Application.class, args);
  }

  /** Any bean can publish with these. Spring closes them after the worker has stopped. */
  @Bean
  Queues queues() {
    return Queues.connect(new Options().name("billing"));
  }
}
